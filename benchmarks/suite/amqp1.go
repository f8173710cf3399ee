package suite

import (
	"slices"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// AMQP1 is one workload over both versions of AMQP, with the same windows.
func AMQP1() Suite {
	s := Suite{Name: "amqp1", Summary: "W3 over AMQP 0-9-1 and over AMQP 1.0"}
	for _, id := range []string{"W3", "W3A"} {
		w, _ := load.Find(id)
		s.Cases = append(s.Cases, Case{Workload: w})
	}
	return s
}

// protocolCosts compares each broker's CPU time over AMQP 1.0 with its own over 0-9-1. It is nil unless both were measured.
func (r *Report) protocolCosts(rows []*Row) *table {
	var t *table
	for _, row := range rows {
		twin := slices.IndexFunc(rows, func(other *Row) bool { return other.id()+"A" == row.id() })
		if !row.Case.Workload.AMQP1 || twin < 0 {
			continue
		}
		if t == nil {
			t = newTable(1, append([]string{""}, r.Brokers...)...)
		}
		cells := []string{row.id() + " : " + rows[twin].id()}
		for broker := range r.Brokers {
			cells = append(cells, thousands(row.median(broker, cost)/rows[twin].median(broker, cost)))
		}
		t.row(cells...)
	}
	return t
}
