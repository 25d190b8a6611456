"""The store on an external etcd cluster, for those who run one already or outgrow the embedded store.

How the parts fit:

    address    `etcd://HOST:PORT,…?prefix=/steersman`, and the files of mutual TLS
    client     calls with timeouts and failover; classifies errors by whether the outcome is known
    layout     the key layout and the value headers in etcd
    txn        translates store transactions to etcd transactions
    mirror     the in-memory state that serves reads, watches and indexes, fed by one watch
    election   leader election with a lease, and the fence that every write checks
    maintenance  re-encryption, compaction and defragmentation of etcd
    administration  the operations behind `steer cluster`
    store      the `Store`, built from these parts

etcd has no indexes, filtered watches or causes, and its values do not contain their revision. So each member keeps a
mirror, and uses as much memory as with the embedded store. Transactions are not batched: several would get the same
revision, and one failed comparison would fail them all.

Members use renewed certificate files without a restart. `steer lab up --store etcd` starts a lab with this store.
"""
