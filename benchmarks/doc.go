// Package benchmarks implements the flags and reports of 'millrace bench'. Its subpackages do the work:
//
//   - load generates load and reports the results.
//   - contender starts or identifies a broker and measures its processes.
//   - suite runs named scenarios on several brokers in turn and compares them.
//   - internal/ramp searches for the highest rate within a latency bound.
//   - internal/compose makes messages from templates.
//   - figures is the program that measures and renders the manual's figures.
//   - chart draws the comparison.
//   - limit measures the machine's limits without a broker.
//   - scratch manages temporary folders.
//   - processors detects other load on the machine.
//
// They know a broker only by its protocol and process ids. Microbenchmarks live beside the code that they measure.
//
//	root := command.Root(version, benchmarks.Command())
//
// Each command runs, and waits for, a goroutine that checks whether its output is still being read.
package benchmarks
