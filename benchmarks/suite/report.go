package suite

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/benchmarks/processors"
)

// Report renders an outcome as text and charts.
type Report struct {
	*Outcome
	Title string
	Notes []string // on date, machine, versions and the command
}

// Markdown is the whole report. With charts, it refers to the pictures that Write makes beside it.
func (r *Report) Markdown(charts bool) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\n", r.Title)
	for _, note := range slices.Concat(r.Notes, r.versions(), []string{r.medianNote()}, r.noTLSNotes(), r.shortenedNotes()) {
		fmt.Fprintf(&b, "- %s\n", note)
	}
	if note := r.busyNote(); note != "" {
		fmt.Fprintf(&b, "- %s\n", note)
	}
	pictures := r.charts()
	for _, s := range r.sections() {
		fmt.Fprintf(&b, "\n## %s\n\n", s.title)
		if s.text != "" {
			fmt.Fprintf(&b, "%s\n\n", s.text)
		}
		b.WriteString(s.table.text.String())
		if charts && pictures[s.chart] != nil {
			fmt.Fprintf(&b, "\n![%s](%s.svg)\n", s.chart, s.chart)
		}
	}
	accounts := r.accounts()
	if len(accounts) > 0 {
		fmt.Fprintf(&b, "\n## Disturbed runs\n\n- %s\n", strings.Join(accounts, "\n- "))
	}
	if faults := r.faults(); len(faults) > 0 {
		b.WriteString("\n## Faults\n\n")
		for _, fault := range faults {
			fmt.Fprintf(&b, "- %s\n", fault)
		}
	} else if len(accounts) == 0 {
		b.WriteString("\nNo message was lost, duplicated, reordered or misrouted in any of the runs.\n")
	}
	return b.String()
}

// Medians returns the cells of each table by its title, without the spread of the rounds. A table's first row has its headings.
func (r *Report) Medians() map[string][][]string {
	o, tables := *r.Outcome, map[string][][]string{}
	o.Rows = nil
	for _, row := range r.Rows {
		brief := *row
		brief.brief = true
		o.Rows = append(o.Rows, &brief)
	}
	for _, s := range (&Report{Outcome: &o}).sections() {
		tables[s.title] = s.table.cells
	}
	return tables
}

func (r *Report) medianNote() string {
	if r.Rounds == 1 {
		return "one run of each"
	}
	return fmt.Sprintf("medians of %d interleaved rounds, with the minimum and maximum in brackets", r.Rounds)
}

// noTLSNotes names the brokers that were left out of the TLS workloads.
func (r *Report) noTLSNotes() (notes []string) {
	for broker, name := range r.Brokers {
		if slices.ContainsFunc(r.Rows, func(row *Row) bool { return slices.Contains(row.NoTLS, broker) }) {
			notes = append(notes, name+" was not measured over TLS: add `,tls=HOST:PORT` to its `--against`")
		}
	}
	return notes
}

// busyNote says in how many of the measurements others used the processors, and when most; "" when nobody knows.
func (r *Report) busyNote() string {
	known, busy, where := 0, 0, ""
	var worst *processors.Shared
	for _, row := range r.Rows {
		for broker, name := range r.Brokers {
			for i := range row.Results[broker] {
				machine := row.Results[broker][i].Machine
				if machine == nil {
					continue
				}
				if known++; !machine.Busy() {
					continue
				}
				if busy++; worst == nil || machine.Share() > worst.Share() {
					worst, where = machine, fmt.Sprintf("%s, %s, round %d", row.Case.Workload.Name, name, i+1)
				}
			}
		}
	}
	switch {
	case known == 0:
		return ""
	case busy == 0:
		return "a quiet machine: no significant CPU use by other processes"
	}
	return fmt.Sprintf("a busy machine: other processes used CPU time in %d of %d measurements; at worst (%s) %s", busy, known, where, worst)
}

func (r *Report) versions() (lines []string) {
	for i, name := range r.Brokers {
		if v := r.Versions[i]; v != "" && !strings.EqualFold(v, name) {
			lines = append(lines, name+" is "+v)
		}
	}
	return lines
}

// accounts describes the runs with outages, or with messages that did not arrive exactly once.
func (o *Outcome) accounts() (lines []string) {
	for _, row := range o.Rows {
		for broker, name := range o.Brokers {
			for i, result := range row.Results[broker] {
				for _, line := range result.Account() {
					lines = append(lines, fmt.Sprintf("%s, %s, round %d: %s", name, result.Title(), i+1, line))
				}
			}
		}
	}
	return lines
}

// faults are what went wrong, a line each.
func (o *Outcome) faults() (lines []string) {
	for _, row := range o.Rows {
		for broker, name := range o.Brokers {
			if err := row.Errors[broker]; err != nil {
				lines = append(lines, fmt.Sprintf("%s, %s: %s", name, row.Case.Workload.Name, strings.ReplaceAll(err.Error(), "\n", "; ")))
			}
			for i := range row.Results[broker] {
				if result := &row.Results[broker][i]; result.Failed() {
					lines = append(lines, fmt.Sprintf("%s, %s, round %d: %s", name, row.Case.Workload.Name, i+1, result.Trouble()))
				}
			}
		}
	}
	return lines
}

// Write writes report.md, results.json and the charts, as SVG and PNG, to a folder, which it makes.
func (r *Report) Write(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	faults := []error{
		os.WriteFile(filepath.Join(dir, "report.md"), []byte(r.Markdown(true)), 0o644),
		r.writeJSON(filepath.Join(dir, "results.json")),
	}
	for name, c := range r.charts() {
		faults = append(faults, writeChart(dir, name, c))
	}
	return errors.Join(faults...)
}

// encoded is the form of results.json.
type encoded struct {
	Suite   string       `json:"suite"`
	Date    time.Time    `json:"date"`
	Notes   []string     `json:"notes"`
	Brokers []string     `json:"brokers"`
	Rounds  int          `json:"rounds"`
	Rows    []encodedRow `json:"rows"`
}

type encodedRow struct {
	Workload string                   `json:"workload"`
	ID       string                   `json:"id,omitempty"`
	Phase    string                   `json:"phase,omitempty"`
	Axis     string                   `json:"axis,omitempty"`
	Place    string                   `json:"place,omitempty"`
	Results  map[string][]load.Result `json:"results"` // by broker, one of each round
}

func (r *Report) writeJSON(path string) error {
	e := encoded{Suite: r.Suite.Name, Date: time.Now().UTC().Truncate(time.Second), Notes: r.Notes, Brokers: r.Brokers, Rounds: r.Rounds}
	for _, row := range r.Rows {
		results := map[string][]load.Result{}
		for i, name := range r.Brokers {
			results[name] = row.Results[i]
		}
		e.Rows = append(e.Rows, encodedRow{row.Case.Workload.Name, row.id(), row.Phase, row.Case.Axis, row.Case.Place, results})
	}
	text, err := json.MarshalIndent(e, "", " ")
	if err != nil {
		return err
	}
	return os.WriteFile(path, append(text, '\n'), 0o644)
}
