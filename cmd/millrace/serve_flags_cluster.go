package main

import (
	"time"

	"github.com/spf13/pflag"
)

// cluster declares the flags that make the broker a node of a cluster.
func (f *serveFlags) cluster(flags *pflag.FlagSet) {
	c := &f.cfg.Cluster
	flags.StringVar(&c.Peers, "cluster-peers", "",
		"all `nodes` of the cluster, the same on each, as HOST:PORT or NAME=HOST:PORT with commas between; the port defaults to 5680")
	flags.StringVar(&c.NodeName, "node-name", "", "`name` of this node in --cluster-peers, which is its HOST unless the entry has a NAME; if not set, the host name")
	flags.StringVar(&c.SecretFile, "cluster-secret-file", "", "`file` with the secret that all nodes share, from 'millrace cluster secret'; read again on SIGHUP")
	flags.StringVar(&c.Listen, "cluster-listen", "", "`address` for the other nodes; if not set, this node's entry in --cluster-peers")
	flags.DurationVar(&c.ElectionTimeout, "cluster-election-timeout", 300*time.Millisecond,
		"time without a leader after which a node calls an election; raise it for slow networks and throttled CPUs")
}
