package suite

import (
	"slices"

	"github.com/millrace-mq/millrace/benchmarks/load"
)

// AMQP1 is one workload over AMQP 0-9-1 and 1.0, with the same windows.
func AMQP1() Suite { return besideW3("amqp1", "AMQP 1.0", "W3A") }

// AMQP010 is the same for AMQP 0-10.
func AMQP010() Suite { return besideW3("amqp010", "AMQP 0-10", "W3B") }

func besideW3(name, protocol, variant string) Suite {
	s := Suite{Name: name, Summary: "W3 over AMQP 0-9-1 and over " + protocol, Paired: true}
	for _, id := range []string{"W3", variant} {
		w, _ := load.Find(id)
		s.Cases = append(s.Cases, Case{Workload: w})
	}
	return s
}

// protocolCosts compares each broker's CPU time over another protocol with its own over AMQP 0-9-1. The suffix ends the ids of that
// protocol's workloads. The table is nil unless both were measured.
func (r *Report) protocolCosts(rows []*Row, suffix string) *table {
	var t *table
	for _, row := range rows {
		twin := slices.IndexFunc(rows, func(other *Row) bool { return other.id()+suffix == row.id() })
		if twin < 0 {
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
