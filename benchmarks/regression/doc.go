// Command regression compares two builds of the broker and lists the workloads whose CPU time per message has risen.
// 'make bench-workloads BASE=ref' builds both and runs it.
//
// On a busy machine, runs of one build vary by more than the difference sought, so a single run proves nothing. Each
// round restarts both brokers and runs the same load on both at the same time, a few times, so that noise affects them
// equally. A round yields one ratio, and the brokers swap order between rounds. Rounds cycle through the workloads until
// each median ratio is precise enough or time is up. This process generates the load for both.
//
// Two alternatives were tried. Alternating runs took three to five times as long to reach the same confidence interval
// beside 20 busy processes on two CPUs, with runs of either 0.2 s or 1 s. Time-limited runs count different messages from
// those that used the CPU time, which caused most of the noise in short runs.
//
//	regression -base /tmp/base/millrace -head bin/millrace -only W3,W9 -time 10m
//
// A run starts one goroutine for each of the two loads and waits for both.
package main
