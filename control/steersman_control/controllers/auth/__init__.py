"""Controllers of identities and permissions: certificates, service accounts and aggregated roles."""
