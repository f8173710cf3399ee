// Package measure has the parts of the command figures, their stored results, and the code that renders the manual from those.
// A part starts its own brokers, and waits for its goroutines.
//
// parts.go lists the parts. Each gets a trial: a launcher for brokers, a sheet for its tables, a folder and the common flags.
// A part with flags of its own is a method of a small type that declares them, such as failoverBench. The others are functions.
//
//	measure.Main("-only", "backup")
package measure
