package main

import (
	"time"

	"github.com/spf13/pflag"
)

// cluster declares the flags that make the broker a node of a cluster.
func (f *serveFlags) cluster(flags *pflag.FlagSet) {
	c := &f.cfg.Cluster
	flags.StringVar(&c.Peers, "cluster-peers", "",
		"all cluster `nodes` as HOST:PORT or NAME=HOST:PORT, comma-separated and the same on every node; the default port is 5680")
	flags.StringVar(&c.NodeName, "node-name", "", "this node's `name` in --cluster-peers (its NAME, or else its HOST); defaults to the host name")
	flags.StringVar(&c.SecretFile, "cluster-secret-file", "", "`file` with the shared secret from 'millrace cluster secret'; reloaded on SIGHUP")
	flags.StringVar(&c.Listen, "cluster-listen", "", "`address` to listen on for other nodes; defaults to this node's entry in --cluster-peers")
	flags.DurationVar(&c.ElectionTimeout, "cluster-election-timeout", 300*time.Millisecond,
		"time without a leader before a node starts an election; raise it for slow networks")
	flags.DurationVar(&c.HandoverWait, "cluster-handover-wait", 25*time.Second,
		"longest time that a stop or a planned handover waits for running jobs, while quick consumers are served; 0 waits only for acks that are under way")
	flags.IntVar(&c.Groups, "cluster-groups", 1, "`number` of raft groups to spread the virtual hosts over, at most 64; it can only grow")
	flags.DurationVar(&f.rebalanceAfter, "cluster-rebalance-after", time.Minute,
		"time after which a healthy group's leadership returns to its preferred node, which closes its connections; 0 disables it")
}
