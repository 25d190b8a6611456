# Values for cert-manager's chart. See docs/guides/https.md.
crds:
  enabled: true
# A LAN's resolver often answers for the domain itself, and never shows the challenge's record.
dns01RecursiveNameservers: 9.9.9.9:53
dns01RecursiveNameserversOnly: true
