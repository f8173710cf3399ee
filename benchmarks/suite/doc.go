// Package suite runs named scenarios on several brokers in turn and compares the results.
//
// A [Suite] is a list of cases, each a workload and the parameter that is varied. [Run] runs a case on every broker
// before it moves to the next, so that background load affects all brokers alike. It repeats this for each round and uses
// the medians. A broker that the suite starts is restarted for each case. [Report] writes the outcome as Markdown, JSON
// and charts.
//
//	outcome, err := suite.Run(ctx, suite.Config{Suite: suite.Compare(), Contenders: brokers, Rounds: 3})
//	err = (&suite.Report{Outcome: outcome}).Write("out")
//
// Apart from those of package load, the only goroutine waits for a background load process (beside.go).
package suite
