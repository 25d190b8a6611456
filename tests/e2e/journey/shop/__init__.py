"""The owner's Compose project: `examples/django`, with nginx, Django, a worker, a migration, PostgreSQL and Redis.

An administrator and CI, which has the role `edit`, ship generated releases from checkouts of their own. The promises:

- After `up --wait` exits with 0, its release serves, whole, and no other.
- After any other code, the previous release serves, or does once the printed command has run.
- No request fails because of a release, no migration is cut short, and no two migrations run together.

The judge believes only the pages, the database and the hosts' processes. `releases.py` generates the releases,
`checkouts.py` writes them, and `overlay/` makes the programs report their release. `../steps/compose.py` ships them.
"""
