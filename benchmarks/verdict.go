package benchmarks

import (
	"fmt"
	"strings"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/units"
)

// inWords describes a result for a reader who does not know the table's columns.
func inWords(r *load.Result) string {
	var text strings.Builder
	if r.Published > 0 {
		fmt.Fprintf(&text, "The generator published %s messages per second.\n", rate(r.PublishRate()))
	}
	if r.Faults.Refused > 0 {
		fmt.Fprintf(&text, "That includes %s messages that the broker refused.\n", rate(float64(r.Faults.Refused)))
	}
	if r.Delivered > 0 {
		fmt.Fprintf(&text, "The broker delivered %s messages per second.\n", rate(r.DeliverRate()))
	}
	if r.Delivered > 0 && r.Published == 0 {
		fmt.Fprintf(&text, "The generator consumed %s.\n", units.Count(r.Delivered, "message"))
	}
	if p := r.Pace; p != nil && !p.Published && r.Schedule != nil {
		text.WriteString("The publishers fell behind the schedule.\n")
	} else if p != nil && !p.Published {
		fmt.Fprintf(&text, "The rate of %s messages per second was not reached.\n", rate(float64(p.Rate)))
	}
	if l, _ := r.EndToEndAtRate(); l != nil {
		fmt.Fprintf(&text, "Latency from publisher to consumer: half of the messages arrived within %v, and 99 %% within %v.\n", short(l.P50), short(l.P99))
		if r.Pace == nil {
			text.WriteString("At full speed, that includes the wait in the queue; --rate measures a steady load.\n")
		}
	}
	return text.String()
}
