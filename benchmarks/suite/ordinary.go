package suite

import "github.com/millrace-mq/millrace/benchmarks/load"

// Ordinary is W9 as most programs publish: at a moderate rate, or waiting for their confirms.
func Ordinary() Suite {
	s := Suite{Name: "ordinary", Summary: "moderate rates, and publishers that wait for each confirm or batch"}
	add := func(name, summary string, rate, batch, messages int) {
		w, _ := load.Find("W9")
		w.ID, w.Name, w.Summary, w.Rate, w.Messages, w.Latency = "", name, summary, rate, messages, true
		if batch > 0 {
			w.Window, w.Batches = batch, true
		}
		s.Cases = append(s.Cases, Case{Workload: w})
	}
	add("rate-1000", "1,000 a second", 1000, 0, 5000)
	add("rate-5000", "5,000 a second", 5000, 0, 25_000)
	add("batch-1", "waiting for each confirm", 0, 1, 8000)
	add("batch-10", "waiting for batches of 10", 0, 10, 50_000)
	add("batch-100", "waiting for batches of 100", 0, 100, 200_000)
	return s
}
