// Package scorecard prints the results of a benchmark that has targets: Markdown tables, and each target as met or missed.
// It measures nothing and starts no goroutines.
//
//	card := scorecard.Card{Out: os.Stdout}
//	card.Table("Fail-over", "rounds", "p95")
//	card.Row("100", p95.String())
//	card.Target(p95 < time.Second, "p95 is %v; the target is under 1 s", p95)
package scorecard
