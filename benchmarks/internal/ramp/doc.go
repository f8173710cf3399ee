// Package ramp finds the highest rate at which a broker keeps a latency bound.
//
// A step is an ordinary run of package load at a fixed rate. rule.go chooses the rates and judges the steps, and cause.go says what
// set the limit; neither does I/O. Package suite renders the outcome. This package starts no goroutines.
//
//	outcome, err := ramp.Search{Workload: w, Bound: 50 * time.Millisecond, Brokers: names, Measure: measure}.Run(ctx)
package ramp
