// Command crash checks that faults lose no confirmed data. It runs all fault-injection tests, one part at a time, and
// prints a table of the totals. Run it if you change the log, the index or recovery:
//
//	make crash
//	make crash CRASH=10 ARGS="-part 'power cuts'" # fewer rounds, and one part
//
// It selects tests by the name patterns in parts.go, which also has the flags that set their sizes.
// Each test reports its numbers in one log line:
//
//	crash: 200 rounds, 0 cut points, 341 faults, 812033 looked for, 0 lost
//
// "Looked for" counts confirmed messages or synced records. If a part fails, logs no such line, is skipped entirely or
// loses data, the command prints the part's output and exits with 1. Individual tests that the machine cannot run are
// counted and listed beside the total.
//
// Tests use strace, if it is installed, to make system calls fail. As root they fill real disks and cut their power: see package smalldisk.
// Kills, power cuts, full disks and the model test run with and without --direct-writes always. In internal/e2e:
//
//   - TestBranchesAreWhole… kill a broker or change the leader around each prepare, commit and rollback (-branch.kills, -branch.changes).
//   - TestBridgeDoublesNothing… kill brokers and cut connections under bridges. Each of -bridge.faults adds 2,500 messages.
//   - TestExactlyOnce… check deduplication and transactions. `make soak` runs them with a million messages and 1,000 kills.
package main
