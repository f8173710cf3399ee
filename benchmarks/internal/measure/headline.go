package measure

import (
	"cmp"
	"fmt"
	"regexp"
	"strings"
)

var (
	// headlineWorkloads are the workloads that the README shows, by id.
	headlineWorkloads = map[string]string{
		"W3": "persistent 1 KiB messages, confirmed",
		"A1": "tasks, confirmed and acked one by one",
		"S1": "100-byte messages in batches, over the stream protocol",
	}
	// slowDiskLoads names the rows of the part volume for the README. The paced row has no rate to win or lose.
	slowDiskLoads = map[string]string{
		"publish":       "publishing with confirms",
		"fill":          "publishing to 100 queues in turn",
		"fill-streams":  "publishing to 100 streams in turn",
		"flow":          "publishing with confirms, and consuming",
		"drain-all":     "reading the backlogs of 100 queues",
		"drain":         "reading one queue among 100, after a pause",
		"drain-leader":  "reading one queue among 100, from a new leader",
		"drain-fresh":   "reading one queue among 100, right after publishing",
		"drain-busy":    "reading one queue among 100, while a backlog larger than the memory grows",
		"replay":        "reading one stream among 100, after a pause",
		"replay-leader": "reading one stream among 100, from a new leader",
		"replay-fresh":  "reading one stream among 100, right after publishing",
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

// headline renders three workloads. It gives both brokers' figures, because a ratio of CPU times is easily read as one of rates.
func (m manual) headline() (string, error) {
	top := &table{Columns: []string{"workload", "Millrace, messages/s", "RabbitMQ 4, messages/s", "Millrace, CPU time per message", "RabbitMQ 4, CPU time per message"}}
	for _, part := range []string{"compare", "apps", "streams"} {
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
	}
	return top.markdown(), nil
}

// slowDisk renders the main rates of the part volume.
func (m manual) slowDisk() (string, error) {
	r, err := m.load("volume")
	if err != nil {
		return "", err
	}
	t := &table{Columns: []string{"on the slow disk", "Millrace, messages/s", "RabbitMQ 4, messages/s"}}
	for _, name := range []string{"flow", "drain-all", "drain"} {
		millrace, rabbitMQ := r.Volume.of(volumeRow{name: name})
		t.Rows = append(t.Rows, []string{r.Volume.plainName(name), millrace.cell((*volumeFigure).wholeRate), rabbitMQ.cell((*volumeFigure).wholeRate)})
	}
	return t.markdown(), nil
}

// plainName returns the README's name for a row, or "" if the README never shows it.
func (v *volumeFigures) plainName(row string) string {
	return strings.Replace(slowDiskLoads[row], "a pause", fmt.Sprintf("a pause of %.0f s", v.Idle.Seconds()), 1)
}

// losses renders the workloads in which RabbitMQ or Mosquitto does better. Both figures of a row come from the same run.
func (m manual) losses() (string, error) {
	lost := &table{Columns: []string{"where Millrace loses", "to", "Millrace", "the other broker"}}
	for _, source := range []struct {
		part, prefix string
		rows         func(*result) [][]string
	}{
		{"compare", "", (*result).lossesInSuite},
		{"apps", "", (*result).lossesInSuite},
		{"ordinary", "", (*result).lossesInSuite},
		{"streams", "streams: ", (*result).lossesInSuite},
		{"volume", "slow disk: ", (*result).lossesOnSlowDisk},
		{"mqtt", "MQTT: ", (*result).lossesToMosquitto},
	} {
		r, err := m.load(source.part)
		if err != nil {
			return "", err
		}
		for _, row := range source.rows(&r) {
			row[0] = source.prefix + plainNames.Replace(row[0])
			lost.Rows = append(lost.Rows, row)
		}
	}
	if len(lost.Rows) == 0 {
		return "", nil
	}
	return lost.markdown(), nil
}

// lossesInSuite returns a row for each workload in which RabbitMQ has the higher rate or the lower CPU time, or alone keeps up.
func (r *result) lossesInSuite() (rows [][]string) {
	const broker = "RabbitMQ"
	t, latencies := r.Tables[0], r.Tables[len(r.Tables)-1]
	for _, row := range latencies.Rows {
		if latencies.cell(row, "millrace") == unreached && cmp.Or(latencies.cell(row, "rabbitmq"), unreached) != unreached {
			rows = append(rows, []string{row[1] + " latency", broker, "falls behind", "keeps up"})
		}
	}
	for _, row := range t.Rows {
		ourRate, theirRate := t.cell(row, "millrace /s"), t.cell(row, "rabbitmq /s")
		ourCost, theirCost := t.cell(row, "millrace µs"), t.cell(row, "rabbitmq µs")
		if ratio(theirRate, ourRate) > 1 {
			rows = append(rows, []string{row[1], broker, ourRate + " messages/s", theirRate + " messages/s"})
		} else if ratio(ourCost, theirCost) > 1 {
			rows = append(rows, []string{row[1] + ", CPU time", broker, ourCost + " µs", theirCost + " µs"})
		}
	}
	return rows
}

// lossesOnSlowDisk is like lossesInSuite for the rates of the part volume.
func (r *result) lossesOnSlowDisk() (rows [][]string) {
	for _, row := range rateRows {
		millrace, rabbitMQ := r.Volume.of(row)
		if name := r.Volume.plainName(row.name); name != "" && millrace != nil && rabbitMQ != nil && rabbitMQ.rate() > millrace.rate() {
			rows = append(rows, []string{name, "RabbitMQ", millrace.wholeRate() + " messages/s", rabbitMQ.wholeRate() + " messages/s"})
		}
	}
	return rows
}

// lossesToMosquitto is like lossesInSuite for the part mqtt, in which less is better except for rates.
func (r *result) lossesToMosquitto() (rows [][]string) {
	for _, row := range r.Tables[0].Rows {
		name := mqttRow.FindStringSubmatch(row[0])
		subject, unit, ours, theirs := name[1], name[2], row[1], row[2]
		if isRate := strings.HasSuffix(unit, "/s"); isRate && ratio(theirs, ours) > 1 || !isRate && ratio(ours, theirs) > 1 {
			rows = append(rows, []string{subject, "Mosquitto", ours + " " + unit, theirs + " " + unit})
		}
	}
	return rows
}

// cores renders the conclusion of the part serial, whose rows are a single node and a leader.
func (m manual) cores() (string, error) {
	r, err := m.load("serial")
	if err != nil {
		return "", err
	}
	t := r.Tables[0]
	return fmt.Sprintf("One log can use about %s cores on a single node, and %s on a cluster's leader.\n", t.cell(t.Rows[0], usefulCPUs), t.cell(t.Rows[1], usefulCPUs)), nil
}
