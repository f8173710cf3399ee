//go:build linux

// Package seaweed starts SeaweedFS, a real S3 store, for the nightly tests and `make backups`. The program weed must be on the PATH:
//
//	micromamba create -y -p ~/seaweedfs -c conda-forge seaweedfs
//	export PATH=$PATH:~/seaweedfs/bin
//
// SeaweedFS opens eight ports, most without a login, so it runs on the loopback of its own network namespace. That needs iproute2, and root
// or user namespaces. Clients reach it through a proxy in this process, which has a goroutine for each connection. It counts requests,
// and can delay them or play an outage.
//
//	store, err := seaweed.Start(ctx, dir, "127.0.0.1")
//	defer store.Close()
//	cmd.Env = append(os.Environ(), store.Env()...)
//	store.SetOutage(seaweed.LostReplies)
package seaweed
