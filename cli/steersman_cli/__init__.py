"""The `steer` command. `commands` parses arguments and prints, and the packages beside it do the work. Not a public API."""
