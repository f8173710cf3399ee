package measure

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

var (
	// headlineWorkloads are the workloads that the README shows, by id.
	headlineWorkloads = map[string]string{
		"W3": "persistent 1 KiB messages, confirmed",
		"A1": "tasks, confirmed and acked one by one",
		"S1": "100-byte messages in batches, over the stream protocol",
	}
	// plainNames rewords the names of rows for a reader who has not seen their tables.
	plainNames = strings.NewReplacer(
		"calls with direct reply-to", "request and reply",
		"a connection for each", "a new connection for each",
		"drain of one of 100 backlogged queues", "reading the backlog of one queue among 100",
		"drain of 100 backlogged queues", "reading the backlogs of 100 queues",
		"drain of that backlog", "reading a backlog",
		", until one resumes", "",
		", CPU per message", ", CPU time per message",
	)
	// mqttRow matches the name of a row of the part mqtt: its subject, any method in brackets, and its unit.
	mqttRow = regexp.MustCompile(`^(.*?)(?: \(.*\))?(?:, ([^,]*))?$`)
)

// headline renders three workloads, and all those in which another broker has the higher rate or the lower CPU time. It gives both
// brokers' figures with their unit, because a ratio of CPU times is easily read as one of rates.
func (m manual) headline() (string, error) {
	top := &table{Columns: []string{"workload", "Millrace, messages/s", "RabbitMQ 4, messages/s", "Millrace, CPU time per message", "RabbitMQ 4, CPU time per message"}}
	lost := &table{Columns: []string{"where Millrace loses", "to", "Millrace", "the other broker"}}
	for _, part := range []string{"compare", "apps", "ordinary", "streams"} {
		r, err := m.load(part)
		if err != nil {
			return "", err
		}
		t := r.Tables[0]
		for _, row := range t.Rows {
			if name := headlineWorkloads[row[0]]; name != "" {
				top.Rows = append(top.Rows, []string{
					name, t.cell(row, "millrace /s"), t.cell(row, "rabbitmq /s"), t.cell(row, "millrace µs") + " µs", t.cell(row, "rabbitmq µs") + " µs",
				})
			}
		}
		for _, row := range slices.Concat(r.losses("RabbitMQ"), cmp.Or(r.WithLavinMQ, &r).losses("LavinMQ")) {
			if part == "streams" {
				row[0] = "streams: " + row[0]
			}
			lost.Rows = append(lost.Rows, row)
		}
	}
	mqtt, err := m.load("mqtt")
	if err != nil {
		return "", err
	}
	lost.Rows = append(lost.Rows, mqtt.lossesToMosquitto()...)
	text := top.markdown()
	if len(lost.Rows) > 0 {
		text += plainNames.Replace(lost.markdown())
	}
	return text, nil
}

// losses returns a row for each workload of a suite that another broker wins.
func (r *result) losses(broker string) (rows [][]string) {
	t, latencies, other := r.Tables[0], r.Tables[len(r.Tables)-1], strings.ToLower(broker)
	for _, row := range latencies.Rows {
		if latencies.cell(row, "millrace") == unreached && cmp.Or(latencies.cell(row, other), unreached) != unreached {
			rows = append(rows, []string{row[1] + " latency", broker, "falls behind", "keeps up"})
		}
	}
	for _, row := range t.Rows {
		ourRate, theirRate := t.cell(row, "millrace /s"), t.cell(row, other+" /s")
		ourCost, theirCost := t.cell(row, "millrace µs"), t.cell(row, other+" µs")
		if ratio(theirRate, ourRate) > 1 {
			rows = append(rows, []string{row[1], broker, ourRate + " messages/s", theirRate + " messages/s"})
		} else if ratio(ourCost, theirCost) > 1 {
			rows = append(rows, []string{row[1] + ", CPU time", broker, ourCost + " µs", theirCost + " µs"})
		}
	}
	return rows
}

// lossesToMosquitto is like losses for the part mqtt, in which less is better except for rates.
func (r *result) lossesToMosquitto() (rows [][]string) {
	for _, row := range r.Tables[0].Rows {
		name := mqttRow.FindStringSubmatch(row[0])
		subject, unit, ours, theirs := name[1], name[2], row[1], row[2]
		if isRate := strings.HasSuffix(unit, "/s"); isRate && ratio(theirs, ours) > 1 || !isRate && ratio(ours, theirs) > 1 {
			rows = append(rows, []string{"MQTT: " + subject, "Mosquitto", ours + " " + unit, theirs + " " + unit})
		}
	}
	return rows
}
