"""Code that all commands share: the session, options, manifests, errors and the terminal."""
