"""The commands of `steer`, by subject. `steersman_cli.main` lists them."""
