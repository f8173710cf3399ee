//go:build linux

// Command regression compares two builds of the broker and lists the workloads whose CPU time per message has risen.
// 'make bench-workloads BASE=ref' builds both and runs it.
//
// On a busy machine, runs of one build vary by more than the difference sought, so a single run proves nothing. Each
// round restarts both brokers and runs the same load on both at the same time, a few times, so that noise affects them
// equally. A round yields one ratio, and the brokers swap order between rounds. This process generates the load for both.
//
// Fewer than six rounds give no interval. So each workload gets six before the next begins, and those that are still open then
// take turns. The exit code is 0 only if every row is fine. It is 1 if a row is slower, and 2 if a verdict is still open when the time
// is up, or a run has failed.
//
// Two alternatives were tried. Alternating runs took three to five times as long to reach the same confidence interval
// beside 20 busy processes on two CPUs, with runs of either 0.2 s or 1 s. Time-limited runs count different messages from
// those that used the CPU time, which caused most of the noise in short runs.
//
//	regression -base /tmp/base/millrace -head bin/millrace -only W3,W9 -time 10m
//
// Two brokers that run at once share the kernel's threads and the disk, so that mode cannot judge a change to how the log
// is written. With -in-turns each build runs alone, and is charged for the kernel's threads too. The report adds wall time.
// Such a change may move work from a backlog's drain to its publishing; -together then judges their sum.
//
//	regression -base /tmp/base/millrace -head bin/millrace -in-turns -only W4 -scale 8.39  # a backlog of 8 GiB
//
// Many virtual machines return memory to their host about two seconds after it was freed, and touching it again is
// expensive. The pause before each run keeps a build from profiting from the pages that the previous run freed. -touch
// measures the opposite case. The host may take those pages back too, so -touch is reliable only for runs of a few seconds.
//
// Without -in-turns, a run starts one goroutine for each of the two loads and waits for both.
package main
