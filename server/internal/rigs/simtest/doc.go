// Package simtest runs a whole cluster in a synctest bubble: real brokers and data folders, with fake time and a network of pipes.
// It has no front ends, relay or directory, so its clients call the leader's broker. Package role tests those, and `make chaos` the
// kernel, DNS and signals.
//
//	simtest.Running(t, func(s *simtest.Sim) {
//		old := s.Leader()
//		old.Send("m")
//		old.Kill()
//		s.WantContents("m")
//	})
//
// [Machine.Kill] leaves the files whole, so that a test can damage them exactly. [Sim.CutPower] tears all that is unsynced: the log, the
// index, the member file and a copy that is being received.
//
// At every promotion, the new leader's digest must equal that of a fresh start from a copy of its log, at the same record.
//
// # Random faults
//
// TestRandomFaults turns a seed into a list of faults, and plays them while clients publish, consume and change the topology. One seed in
// five has several groups. In the end, each confirmed message must be consumed, the conservation check must pass, all members must have
// the same state, and no node may have taken a fault for damage. The quick size plays 5 seeds, and the nightly one 300. A seed takes about two CPU seconds.
//
//	make test PKG=./server/internal/rigs/simtest RUN=RandomFaults ARGS=-sim.seeds=300-999
//	make simulation-controls   # breaks the cluster in three ways, and the seeds must notice each
//
// A seed repeats its faults, but not the order in which goroutines run. A failed run prints its list, with the node and the fake time
// of each fault. Save that in testdata, where each test run replays it, and repeat it until it fails again:
//
//	make test PKG=./server/internal/rigs/simtest RUN=Lists ARGS="-sim.lists testdata/NAME.faults -sim.replays 200 -failfast"
//
// # Limits
//
// Fake time stands still while a goroutine waits for a mutex or a real socket. So a test hangs in real time if it delays a sync under a
// mutex that another goroutine needs.
//
// Each connection has a goroutine, for which [Sim.End] waits.
package simtest
