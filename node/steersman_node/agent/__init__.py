"""The agent itself: builds its parts, connects them to the session, and serves the streams that a member opens."""
