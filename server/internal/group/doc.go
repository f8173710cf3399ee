// Package group decides when a record is safe, and for how long this node may append. A single node is a group of one, whose term
// lasts until the broker closes. In a cluster, package cluster moves Safe and ends the term: see [Cluster].
//
//	term := group.NewTerm(group.Config{OnSafe: confirm})
//	term.Begin(log) // whose OnSynced calls term.Synced
//	err := term.AppendIf(batch, nil, applied)
//	err = term.AwaitSafe(last)
//
// The broker appends and waits through a [Term], never through the log. A bare record number is not enough: a later leader may give
// the numbers above Safe to other records, and a watermark that passed them would confirm the wrong messages.
//
// There are two watermarks. A promise to a client waits for [Term.Safe]. A checkpoint or a compaction changes this node's files on the
// strength of records, so it also waits for this disk: [Term.AwaitSafeAndSynced].
//
// The package starts no goroutines. Package grouptest makes Safe lag behind the local sync.
package group
