// Package measure has the parts of the command figures, their stored results, and the code that renders the manual from those.
// A part starts its own brokers, and waits for its goroutines.
//
//	measure.Main("-only", "backup")
package measure
