"""Access to the kernel's networking: links, routes, network namespaces, nftables and conntrack."""
