"""Running programs: what they depend on, what they can reach, and what harms them while they stay ready."""
