package main

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

// table is one of Markdown. The first row has the headings.
type table [][]string

func newTable(headings ...string) *table { return &table{headings} }

func (t *table) row(cells ...string) { *t = append(*t, cells) }

// String aligns columns of numbers to the right.
func (t table) String() string {
	if len(t) == 0 {
		return ""
	}
	var b strings.Builder
	for i, row := range t {
		for _, cell := range row {
			b.WriteString(strings.TrimRight("| "+cell, " ") + " ")
		}
		b.WriteString("|\n")
		if i > 0 {
			continue
		}
		for column := range row {
			if column > 0 && len(t) > 1 && number.MatchString(t[1][column]) {
				b.WriteString("| ---: ")
			} else {
				b.WriteString("| --- ")
			}
		}
		b.WriteString("|\n")
	}
	return b.String()
}

// number begins cells that are aligned to the right.
var number = regexp.MustCompile(`^[0-9][^:]*$`)

// without leaves out a column.
func (t table) without(heading string) table {
	if len(t) == 0 {
		return t
	}
	column := slices.Index(t[0], heading)
	if column < 0 {
		return t
	}
	var rest table
	for _, row := range t {
		rest = append(rest, slices.Delete(slices.Clone(row), column, column+1))
	}
	return rest
}

// report is what 'millrace bench run' wrote.
type report struct {
	notes  []string         // on date, machine, command
	tables map[string]table // by their headings, without the spread of the rounds
}

func readReport(folder string) (*report, error) {
	text, err := os.ReadFile(filepath.Join(folder, "report.md"))
	if err != nil {
		return nil, err
	}
	return parseReport(string(text)), nil
}

func parseReport(text string) *report {
	spread := regexp.MustCompile(` \([^()|]*–[^()|]*\)`)
	r, heading := &report{tables: map[string]table{}}, ""
	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		if title, ok := strings.CutPrefix(line, "## "); ok {
			heading = title
		}
		if note, ok := strings.CutPrefix(line, "- "); ok && heading == "" {
			r.notes = append(r.notes, note)
		}
		cells, ok := strings.CutPrefix(line, "|")
		if !ok || strings.HasPrefix(line, "| ---") {
			continue
		}
		var row []string
		for cell := range strings.SplitSeq(strings.TrimSuffix(cells, "|"), "|") {
			row = append(row, spread.ReplaceAllString(strings.TrimSpace(cell), ""))
		}
		r.tables[heading] = append(r.tables[heading], row)
	}
	return r
}

// machineLine picks the machine and the other brokers' versions from a report's notes.
func machineLine(notes []string) string {
	wanted := regexp.MustCompile(`^(\d+ CPUs .*)|^(?:rabbitmq|lavinmq) is (.*)`)
	var parts []string
	for _, note := range notes {
		if found := wanted.FindStringSubmatch(note); found != nil {
			parts = append(parts, found[1]+found[2])
		}
	}
	return strings.Join(parts, "; ") + "."
}

// comparison joins rates and costs of each workload. Each further broker brings a last column: how many times less the first
// one costs.
func comparison(rates, costs table) string {
	if len(costs) == 0 {
		return ""
	}
	brokers := (len(costs[0]) - 1) / 2 // behind id and workload: a cost for each, and a ratio for each but the first
	var joined table
	for i, cost := range costs {
		row := slices.Clone(cost[:2])
		rate := make([]string, brokers)
		for _, r := range rates {
			if r[0] == cost[0] && r[1] == cost[1] {
				rate = r[2 : 2+brokers]
			}
		}
		for _, text := range rate {
			if i == 0 {
				text += " /s"
			}
			row = append(row, text)
		}
		for _, text := range cost[2 : 2+brokers] {
			if i == 0 {
				text += " µs"
			}
			row = append(row, text)
		}
		joined = append(joined, append(row, cost[2+brokers:]...))
	}
	return joined.String()
}

// costs has a row for each thing that was varied: its values, and what a message cost.
func costs(tables map[string]table) string {
	var t table
	columns := 0
	for heading, varied := range tables {
		axis, ok := strings.CutPrefix(heading, "By ")
		if !ok {
			continue
		}
		row := []string{axis}
		for _, cells := range varied[1:] {
			row = append(row, cells[0]+": "+cells[2])
		}
		columns = max(columns, len(row))
		t = append(t, row)
	}
	slices.SortFunc(t, func(a, b []string) int { return strings.Compare(a[0], b[0]) })
	t = slices.Insert(t, 0, make([]string, columns))
	for i, row := range t {
		t[i] = append(row, make([]string, columns-len(row))...)
	}
	return t.String()
}

// restartTable reads what the tests of scale log.
func restartTable(log string) string {
	t := newTable("", "peak MiB", "startup after kill -9", "after a clean stop", "the same, cold cache")
	for _, section := range regexp.MustCompile(`(?m)^=== RUN +`).Split(log, -1)[1:] {
		name, text, _ := strings.Cut(section, "\n")
		what := ""
		switch {
		case strings.HasPrefix(name, "TestScaleOfABacklog/"):
			what = "backlog of " + strings.TrimPrefix(name, "TestScaleOfABacklog/") + " messages of 16 bytes"
		case name == "TestScaleOfIdleQueues":
			what = first(text, `(\d+ queues) declared`) + ", durable and idle"
		case name == "TestScaleOfConnections":
			what = first(text, `(\d+ connections)`) + ", each with a channel and a queue"
		default:
			continue
		}
		t.row(what, first(text, `at its peak ([\d.]+) MiB`), first(text, `killed[^:\n]*: serves again after ([\d.]+\w+)`),
			first(text, `stopped in [^:\n]*: serves again after ([\d.]+\w+)`), first(text, `cache of all files dropped: serves again after ([\d.]+\w+)`))
	}
	return t.String()
}

// first returns what the pattern's group finds first.
func first(text, pattern string) string {
	if found := regexp.MustCompile(pattern).FindStringSubmatch(text); found != nil {
		return found[1]
	}
	return ""
}
