// Command crash checks that faults lose no confirmed data. It runs all fault-injection tests, one part at a time, and
// prints a table of the totals. `make crash` runs it.
//
// It selects tests by name. Each test reports its numbers in one log line:
//
//	crash: 200 rounds, 0 cut points, 341 faults, 812033 looked for, 0 lost
//
// "Looked for" counts confirmed messages or synced records. If a part fails, logs no such line, is skipped entirely or
// loses data, the command prints the part's output and exits with 1. Individual tests that the machine cannot run are
// counted and listed beside the total.
package main
