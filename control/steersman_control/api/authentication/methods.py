"""Assembles authentication: the methods that a member supports, and the handlers for reviews and token requests."""

from __future__ import annotations

from collections.abc import Callable
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from steersman.clock import Clock
from steersman_control.api.authentication.authenticator import Authenticator
from steersman_control.api.authentication.oidc import Oidc
from steersman_control.api.authentication.reviews import SelfSubjectReviews, TokenReviews
from steersman_control.api.authentication.revocation import Revocations
from steersman_control.api.authentication.service_accounts import ServiceAccountTokens
from steersman_control.api.authentication.token_requests import TokenRequests
from steersman_control.api.authentication.tokens import BootstrapTokens, StaticTokens
from steersman_control.api.context import ApiContext
from steersman_control.ca import service_account_keys
from steersman_control.ca.tokens import JoinTokens
from steersman_control.config.member import ConfigError, MemberConfig
from steersman_control.registry.kinds import reviews

CONFIGURATION_PATH: Final = "/.well-known/openid-configuration"
JWKS_PATH: Final = "/openid/v1/jwks"


class Authentication(NamedTuple):
    """The authentication components that other parts of a member use."""

    authenticator: Authenticator
    accounts: ServiceAccountTokens
    requests: TokenRequests
    revocations: Revocations


def authentication(context: ApiContext, config: MemberConfig, join_tokens: JoinTokens, clock: Clock) -> Authentication:
    """Make the authenticator and register the handlers for reviews and token requests.

    Raises:
        ConfigError: the file of static tokens cannot be read.
        CertificateError: the keys cannot be read.
    """
    accounts = ServiceAccountTokens(
        service_account_keys.KeyRing(config.pki_dir),
        context.store,
        context.barrier.wait,
        clock,
        context.entropy,
        config.issuers,
        config.api_audiences,
    )
    revocations = Revocations(context.store, context.leadership)
    authenticator = Authenticator(
        revocations=revocations,
        bootstrap=BootstrapTokens(join_tokens),
        static=_static(config.token_auth_file),
        accounts=accounts,
        oidc=Oidc(config.oidc, clock) if config.oidc is not None else None,
    )
    requests = TokenRequests(context, accounts, extend=config.profile.extend_tokens)
    context.virtuals[reviews.TOKEN_REVIEWS.prefix] = TokenReviews(authenticator)
    context.virtuals[reviews.SELF_SUBJECT_REVIEWS.prefix] = SelfSubjectReviews()
    context.actions["serviceaccounts", "token"] = requests
    return Authentication(authenticator, accounts, requests, revocations)


def openid_pages(accounts: ServiceAccountTokens, address: str) -> dict[str, Callable[[], tuple[str, bytes]]]:
    """Return the OIDC discovery pages for external token verifiers, by path.

    Each function returns a content type and a body. `address` is the address of the REST API.
    """
    jwks_uri = f"https://{address}{JWKS_PATH}"
    pages = {
        CONFIGURATION_PATH: lambda: ("application/json", msgspec.json.encode(accounts.configuration(jwks_uri))),
        JWKS_PATH: lambda: ("application/jwk-set+json", msgspec.json.encode(accounts.keys.jwks())),
    }
    return pages | {f"{path}/": page for path, page in pages.items()}  # generated clients add the slash


def _static(path: Path | None) -> StaticTokens | None:
    if path is None:
        return None
    try:
        return StaticTokens.read(path)
    except OSError as error:
        raise ConfigError(f"--token-auth-file {path}: {error.strerror}") from None
    except ValueError as error:
        raise ConfigError(f"--token-auth-file: {error}") from None
