"""`why`: explain an object's state as a problem, a cause and a fix, with the evidence.

steer why                            everything that is wrong
steer why --since 12h                what went wrong during the night
steer why pod/web-1                  why it waits, restarts, is not ready, is on that node, or is gone
steer why svc/web --from client      why this pod does not reach it
steer why https://shop.example/cart  where a request through an Ingress or Gateway fails
steer why deploy/web --since 30m     what changed since it worked
steer why delete pods                which role lets you, or would
steer why -f web.yaml                why the cluster refuses it
"""

from __future__ import annotations

import datetime as dt
import shutil
import sys
import textwrap
from collections.abc import Awaitable, Callable, Collection, Iterator, Sequence
from functools import partial
from typing import Any, Final

import click
from msgspec.structs import replace

from steersman.answers import Answer, Detail, Finding, LogReference
from steersman.client import AsyncClient
from steersman.clock import SystemClock, parse_time
from steersman.errors import ApiError
from steersman.v1.streams_pb2 import LogsRequest
from steersman_cli.commands.insight.problemrecords import print_records, warn_if_full
from steersman_cli.framework.confirmation import yes_option
from steersman_cli.framework.manifests import files_option, read_manifests, recursive_option, targets_of
from steersman_cli.framework.output import DATA_FORMATS, aligned, format_option, print_data, print_line
from steersman_cli.framework.session import Session, Target, namespace_for, single_target, targets
from steersman_cli.framework.units import duration_option
from steersman_common.nodes.recovery import RECOVER
from steersman_common.notfound import ignoring
from steersman_common.text.durations import human_duration
from steersman_common.text.shell import shell_command
from steersman_common.text.terminal import printable

MAX_CHECKED: Final = 4  # resource types that an undecided answer names
COLOURS: Final = {"wrong": "red", "waiting": "yellow", "fine": "green"}
VERBS: Final = ("create", "delete", "deletecollection", "get", "list", "patch", "update", "watch")
LOG_LINES: Final = 5  # printed when a container's log shows the cause
WIDTH: Final = 100  # when the terminal's width is unknown

DETAIL_HEADINGS: Final = {"log": "Log:", "setting": "Setting:", "change": "Change:", "context": "Also:"}
INDENT: Final = " " * len("Problem: ")

AnswerWithLog = tuple[Answer, list[str]]  # an answer, and the last lines of the log that it refers to


@click.command()
@click.argument("what", nargs=-1, metavar="[[TYPE] NAME | TYPE/NAME | URL | VERB TYPE[/NAME]]")
@files_option
@recursive_option
@click.option(
    "--at",
    default="",
    metavar="REVISION|10m|TIME",
    help="Explain the state at an earlier point: a revision, a duration ago or a time.",
)
@click.option(
    "--since",
    default="",
    metavar="REVISION|10m|TIME",
    help="List the problems since this point, up to 30 days ago. With an object, also show what has changed since.",
)
@click.option("--from", "client", default="", metavar="POD", help="For a Service, follow a connection from this pod.")
@click.option("--fix", is_flag=True, help="Show the suggested change and its forecast, and apply it if you confirm.")
@yes_option("With --fix, do not ask for confirmation.")
@click.option("--wait/--no-wait", default=True, show_default=True, help="With --fix, wait until the problem is gone.")
@duration_option("--timeout", default="2m", text="How long --fix waits.")
@format_option
@click.pass_obj
def why(
    session: Session,
    /,
    what: tuple[str, ...],
    files: tuple[str, ...],
    recursive: bool,
    output: str,
    fix: bool,
    yes: bool,
    wait: bool,
    timeout: float,
    **options: str,
) -> int:
    """Explain why an object is in its current state, and how to fix it.

    Without arguments, it lists the problems of the cluster, or of the namespace given with -n, the most serious first.
    With --since, it lists the recorded problems instead, including those that are over.

    For a deleted object, it shows who deleted it. With a VERB, it explains why the action is allowed or denied. With
    -f, it explains why the cluster rejects a manifest. With a URL, it follows a GET request through an Ingress or
    Gateway.

    \b
    Examples:
      steer why
      steer why --since 12h
      steer why pod/web-1
      steer why deploy/web --fix
      steer why svc/web --from client
      steer why https://shop.example/cart
      steer why deploy/web --since 30m
      steer why delete pods
      steer why -f web.yaml
    """
    if fix and (not what or files or options["at"] or options["since"] or output in DATA_FORMATS):
        raise click.UsageError("--fix needs an object or a URL, and takes no -f, --at, --since or -o")
    if yes and not fix:
        raise click.UsageError("--yes applies only to --fix")
    if options["since"] and not (what or files or options["client"]):
        if options["at"]:
            raise click.UsageError("without an object, --since lists the problems until now: remove --at")
        _list_records(session, options["since"], output)
        return 0

    async def work(api: AsyncClient) -> list[AnswerWithLog]:
        if files:
            return [(answer, []) for answer in await _refusals(session, api, files, recursive=recursive)]
        if len(what) == 1 and "://" in what[0]:
            if any(options.values()):
                raise click.UsageError("a URL is followed now, from the nodes: remove --at, --since and --from")
            return [(await api.why_url(what[0], session.namespace, timeout=session.timeout), [])]
        if not what:
            if options["client"]:
                raise click.UsageError("--from needs an object, such as service/web")
            return [(await _problems(session, api, options["at"]), [])]
        if what[0] in VERBS:
            (target,) = await targets(session, api, what[1:])
            name = target.names[0] if target.names else ""
            namespace = namespace_for(target.info, session)
            return [(await api.why(target.key, name, namespace, verb=what[0], timeout=session.timeout), [])]
        target, name = await _find_target(session, api, what)
        shows_records = options["since"] and not options["at"] and output not in DATA_FORMATS
        has_records = shows_records and await _print_own_records(session, api, target, name, options["since"])
        pod = options["client"].removeprefix("pod/").removeprefix("pods/")
        namespace = namespace_for(target.info, session)
        ask = partial(api.why, target.key, name, namespace, at=options["at"], client=pod, timeout=session.timeout)
        try:
            answer = await ask(since=options["since"])
        except ApiError as error:
            if error.reason != "Expired" or not has_records:
                raise
            print_line(f"The records reach further back than the history of changes: {error.message}\n", err=True)
            answer = await ask()
        has_log = answer.log is not None and not options["at"]
        return [(answer, await last_lines(api, answer.object.namespace, answer.log) if has_log and answer.log else [])]

    answers = session.run(work)
    is_refused = not (what or files) and "pods" in answers[0][0].hidden and "pods" not in answers[0][0].looked_at
    if output in DATA_FORMATS:
        documents: Any = [answer.to_dict() for answer, _ in answers]
        print_data(output, documents if files else documents[0])
    elif fix:
        _fix(session, answers[0][0], yes=yes)
        if wait:
            _report_outcome(session, answers[0][0], work, timeout)
    else:
        for answer, lines in answers:
            print_answer(answer, lines)
    if is_refused:
        raise click.ClickException("the answer is incomplete, because you may not list pods: ask for the role view")
    return 0


def _list_records(session: Session, since: str, output: str) -> None:
    namespace = session.namespace if session.explicit_namespace else ""
    listing = session.run(lambda api: api.problem_records(namespace, since=since, timeout=session.timeout))
    if output in DATA_FORMATS:
        print_data(output, listing.to_dict())
    elif listing.records:
        print_records(listing)
    else:
        click.echo(f"No problem that you may see was recorded{namespace and ' in namespace '}{namespace} in that time.")
    warn_if_full(listing)


async def _print_own_records(session: Session, api: AsyncClient, target: Target, name: str, since: str) -> bool:
    """Print an object's records of problems. Return whether the cluster keeps records."""
    namespace = namespace_for(target.info, session)
    try:
        listing = await api.problem_records(namespace, since=since, timeout=session.timeout)
    except ApiError as error:
        if error.reason in ("MethodNotAllowed", "BadRequest"):
            return False  # a simulation has no records, or the question itself will be refused
        raise
    own = [record for record in listing.records if (record.object.kind, record.object.name) == (target.info.kind, name)]
    if own:
        print_records(replace(listing, records=tuple(own)))
    else:
        click.echo(f"No problem of {target.info.kind} {name} was recorded in that time.")
    click.echo()
    return True


async def _problems(session: Session, api: AsyncClient, at: str) -> Answer:
    """Return the cluster's problems, or only the current namespace's if the user may not list all pods."""
    if not session.explicit_namespace:
        everywhere = await api.problems(at=at, timeout=session.timeout)
        if "pods" not in everywhere.hidden:
            return everywhere
    return await api.problems(session.namespace, at=at, timeout=session.timeout)


async def _find_target(session: Session, api: AsyncClient, what: Sequence[str]) -> tuple[Target, str]:
    """Find the object to explain. A bare name is looked up in the kinds of `get all`, workloads first.

    It may also be the name of a deleted pod.
    """
    if len(what) != 1 or "/" in what[0]:
        return await single_target(session, api, what)
    kinds = [info for info in await session.kinds(api) if "all" in info.categories and "get" in info.verbs]
    for info in sorted(kinds, key=lambda info: info.kind not in ("Deployment", "StatefulSet", "DaemonSet")):
        with ignoring("NotFound", "Forbidden"):
            await api.get(f"{info.api_version}/{info.kind}", what[0], session.namespace, timeout=session.timeout)
            return Target(info, (what[0],)), what[0]
    try:
        return await single_target(session, api, what)
    except click.ClickException:
        with ignoring("Forbidden", "BadRequest", "Invalid"):
            if (await api.why("pods", what[0], session.namespace, timeout=session.timeout)).state == "gone":
                return Target(await session.kind(api, "pods"), (what[0],)), what[0]
        raise


async def _refusals(session: Session, api: AsyncClient, files: Sequence[str], *, recursive: bool) -> list[Answer]:
    """Explain whether the cluster would accept each manifest."""
    manifests = read_manifests(files, recursive=recursive)
    answers = []
    for manifest, (target, namespace) in zip(manifests, await targets_of(session, api, manifests), strict=True):
        (result,) = await api.apply(
            [manifest.document], namespace=session.namespace, dry_run=True, timeout=session.timeout
        )
        refusal = result.error.message if result.error is not None else ""
        verb = "" if refusal else "create"
        answers.append(
            await api.why(target.key, manifest.name, namespace, verb=verb, refusal=refusal, timeout=session.timeout)
        )
    return answers


def _fix(session: Session, answer: Answer, *, yes: bool) -> None:
    from steersman_cli.commands.insight.fix import confirm_and_apply, is_harmless  # noqa: PLC0415 - loads the simulation's client

    _print_parts(replace(answer, command="") if answer.patch else answer)
    if answer.patch is not None:
        confirm_and_apply(session, answer.patch, yes=yes)
    elif not is_harmless(answer) or answer.managed_by:
        reason = "this problem has no automatic fix"
        reason = f"{answer.managed_by} would revert the change, so make it there" if answer.managed_by else reason
        raise click.ClickException(f"nothing was changed: {printable(reason)}")


def _report_outcome(
    session: Session, before: Answer, question: Callable[[AsyncClient], Awaitable[list[AnswerWithLog]]], timeout: float
) -> None:
    """Repeat the question after a fix. Raises click.ClickException unless the problem goes away."""
    from steersman_cli.commands.insight.fix import outcome  # noqa: PLC0415 - loads the simulation's client

    if before.patch is None:
        return
    if before.patch.next_steps:
        raise click.ClickException("the change was made, but has no effect until you restart the pods as shown above")

    async def ask(api: AsyncClient) -> Answer:
        return (await question(api))[0][0]

    click.echo(
        f"Waiting up to {human_duration(timeout)} for the problem to go away. Ctrl-C keeps the change.", err=True
    )
    is_gone, after = session.run(lambda api: outcome(api, before, timeout, lambda: ask(api)))
    if is_gone and not after.severity:
        click.secho("The problem is gone.", fg="green", bold=True)
        return
    _print_parts(after)
    if is_gone:
        click.secho("The original problem is gone, but check the note above.", fg="yellow", bold=True)
        return
    result = "a problem remains" if after.state == "wrong" else "its effect is not confirmed"
    raise click.ClickException(f"the change was made, but {result} after {human_duration(timeout)}: see above")


def _print_parts(answer: Answer) -> None:
    """Print the problem, the cause and the fix. Text is wrapped only on a terminal. Commands are never wrapped."""
    colour = "yellow" if answer.severity == "warning" else COLOURS.get(answer.state)
    if not (answer.problem and (answer.cause or answer.fix)):
        click.secho(printable(answer.answer), fg=colour, bold=True)
        return
    first = "Problem:" if answer.state == "wrong" else "State:"
    for heading, text in ((first, answer.problem), ("Cause:", answer.cause), ("Fix:", answer.fix)):
        if text:
            click.echo(click.style(heading.ljust(len(INDENT)), fg=colour, bold=True) + _wrapped(text))
    if answer.command:
        click.secho(INDENT + printable(answer.command), bold=True)
    _print_details(answer.details)


def _print_details(details: Sequence[Detail]) -> None:
    """Print the log lines, settings and changes behind a cause. Each heading is printed once."""
    lines: dict[str, list[str]] = {heading: [] for heading in DETAIL_HEADINGS.values()}
    for detail in details:
        lines[DETAIL_HEADINGS.get(detail.kind, DETAIL_HEADINGS["context"])].append(_wrapped(detail.text))
    if details:
        click.echo()
    for heading, texts in lines.items():
        if texts:
            click.echo(heading.ljust(len(INDENT)) + f"\n{INDENT}".join(texts))


def _wrapped(text: str) -> str:
    width = _width() - len(INDENT)
    return f"\n{INDENT}".join(textwrap.wrap(printable(text), width, break_on_hyphens=False, break_long_words=False))


def _print_problems(problems: Sequence[Answer]) -> None:
    """Print one line for each problem. On a terminal, long lines are cut off."""
    rows = [["SEVERITY", "NAMESPACE", "OBJECT", "PROBLEM"]]
    for problem in problems:
        about = problem.object
        if not about.name:  # there is no object to ask about, so its fix is printed below
            rows.append([problem.severity, "", "cluster", printable(problem.cause)])
            continue
        others = f" (+{len(problem.findings)})" if problem.findings else ""
        text = printable(problem.cause or problem.problem)
        text = f"cause {text}" if problem.undecided and problem.state != "unknown" else text
        severity = "note" if problem.state == "fine" else problem.severity
        rows.append([severity, about.namespace, f"{about.kind.lower()}/{about.name}{others}", " ".join(text.split())])
    for line in aligned(rows):
        print_line(line if len(line) <= _width() else f"{line[: _width() - 1]}…")
    for problem in problems:
        if not problem.object.name:
            print_line(printable(problem.answer))
    for command in dict.fromkeys(problem.command for problem in problems):
        if command.startswith(RECOVER):
            print_line(f"If the machine is dead, bring its applications back on other nodes: {command}")
    click.echo("For details and a fix: steer why OBJECT -n NAMESPACE")


def _width() -> int:
    return max(shutil.get_terminal_size((WIDTH, 0)).columns, 40) if sys.stdout.isatty() else sys.maxsize


def print_answer(answer: Answer, lines: Sequence[str]) -> None:
    _print_parts(answer)
    shown = {detail.text for detail in answer.details}
    findings = [] if answer.problems else [finding for finding in answer.findings if finding.text not in shown]
    if answer.problems or answer.notes:
        _print_problems([*answer.problems, *answer.notes])
    elif answer.problem and (answer.cause or answer.fix) and (findings or lines):
        click.echo("\nEvidence:")
    if answer.log is not None and not all(_is_quoted(line, shown) for line in lines):
        template = "steer logs {} -c {} --previous" if answer.log.previous else "steer logs {} -c {}"
        read_log = shell_command(template, answer.log.pod, answer.log.container, namespace=answer.object.namespace)
        log_findings = tuple(Finding(text=line) for line in lines)
        findings.insert(0, Finding(text=f"last log lines ({read_log}):", findings=log_findings))
    now = parse_time(answer.time) if answer.time else SystemClock().now()  # with --at, a time in the past
    for line in tree(findings, now, shutil.get_terminal_size((WIDTH, 0)).columns):
        print_line(line)
    if answer.state == "unknown" and answer.looked_at:
        more = len(answer.looked_at) - MAX_CHECKED
        rest = f" and {more} more (-o yaml lists all)" if more > 0 else ""
        click.echo(f"checked: {', '.join(answer.looked_at[:MAX_CHECKED])}{rest}")
    if answer.hidden:
        click.echo(f"omitted because you do not have permission to read them: {', '.join(answer.hidden)}", err=True)


def _is_quoted(line: str, quotes: Collection[str]) -> bool:
    """Whether an answer has a log line already. It quotes lines without their time, and joins those of one message."""
    text = " ".join(line.split())
    return any(text in quote or text.endswith(f" {quote}") for quote in quotes)


async def last_lines(api: AsyncClient, namespace: str, log: LogReference) -> list[str]:
    """Return the last lines of a container's log, or an empty list if the log cannot be read."""
    request = LogsRequest(
        namespace=namespace, pod=log.pod, container=log.container, previous=log.previous, tail_lines=LOG_LINES
    )
    data = b""
    try:
        async for chunk in api.logs(request):
            data += chunk.data
    except ApiError:
        return []
    return data.decode("utf-8", "replace").splitlines()[-LOG_LINES:]


def tree(findings: Sequence[Finding], now: dt.datetime, width: int = WIDTH, indent: str = "") -> Iterator[str]:
    """Findings as the lines of a tree, no wider than a terminal."""
    for number, finding in enumerate(findings):
        last = number == len(findings) - 1
        child_indent = indent + ("   " if last else "│  ")
        wrapped = textwrap.wrap(
            printable(finding.text) + _age_and_revision(finding, now),
            max(width - len(child_indent), 40),
            break_on_hyphens=False,
        )
        yield indent + ("└─ " if last else "├─ ") + (wrapped[0] if wrapped else "")
        yield from (child_indent + ("│  " if finding.findings else "") + line for line in wrapped[1:])
        yield from tree(finding.findings, now, width, child_indent)


def _age_and_revision(finding: Finding, now: dt.datetime) -> str:
    parts = [f"{human_duration((now - parse_time(finding.time)).total_seconds())} ago"] if finding.time else []
    if finding.revision:
        parts.append(f"revision {finding.revision}")
    return f" ({', '.join(parts)})" if parts else ""
