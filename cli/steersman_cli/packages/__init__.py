"""Helm charts, managed by the `helm` program, so `helm` and `steer package` see the same releases.

program.py        finds or downloads Helm
process.py        runs it with steer's cluster and user, and forwards signals
helm.py           its commands, with results in the form of steer's JSON output
reports.py        parses the text of the commands that have no JSON output
repositories.py   Helm's list of chart repositories
charts.py         chart references
fieldmanager.py   takes over the fields that Steersman 0.2 applied
"""
