package measure

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
)

const resultsFolder = "docs/results"

var (
	pages = []string{"README.md", "docs/performance.md", "docs/reference/measurements.md", "benchmarks/README.md"}
	// block matches rendered text. Its first line names a result, and optionally the number of one of its tables.
	block = regexp.MustCompile(`(?s)(<!-- figures: (\S+) (\d?) ?-->\n).*?<!-- end -->`)
)

// manual is the root of a checkout, with its pages and stored results.
type manual string

func (m manual) load(name string) (r result, err error) {
	text, err := os.ReadFile(filepath.Join(string(m), resultsFolder, name+".json"))
	if err == nil {
		err = json.Unmarshal(text, &r)
	}
	return r, err
}

func (m manual) store(name string, r result) error {
	old, err := m.load(name)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if last := cmp.Or(old.WithLavinMQ, &old); last.hasLavinMQ() && !r.hasLavinMQ() {
		r.WithLavinMQ = last
	}
	text, _ := json.MarshalIndent(r, "", " ") // strings always encode
	return os.WriteFile(filepath.Join(string(m), resultsFolder, name+".json"), append(text, '\n'), 0o644)
}

func (r *result) hasLavinMQ() bool {
	return len(r.Tables) > 0 && slices.Contains(r.Tables[0].Columns, "lavinmq µs")
}

// write brings all pages up to date.
func (m manual) write() error {
	stale, err := m.stalePages()
	for path, text := range stale {
		err = errors.Join(err, os.WriteFile(path, []byte(text), 0o644))
	}
	return err
}

// stalePages returns the new text of each page that differs from the stored results, by its path.
func (m manual) stalePages() (map[string]string, error) {
	stale := map[string]string{}
	for _, page := range pages {
		path := filepath.Join(string(m), page)
		old, err := os.ReadFile(path)
		text := block.ReplaceAllStringFunc(string(old), func(text string) string {
			found := block.FindStringSubmatch(text)
			text, blockErr := m.render(found[2], found[3])
			err = errors.Join(err, blockErr)
			return found[1] + text + "<!-- end -->"
		})
		if err != nil {
			return nil, fmt.Errorf("render %s: %w", page, err)
		} else if text != string(old) {
			stale[path] = text
		}
	}
	return stale, nil
}

func (m manual) render(name, number string) (text string, err error) {
	if name == "headline" {
		return m.headline()
	}
	main, _ := m.load("compare") // without it, each caption is complete
	common := main.facts(nil)
	if name == "origin" {
		return "Measured with " + strings.Join(common, "; ") + ".\n", nil
	}
	r, err := m.load(name)
	if len(r.Tables) == 0 {
		return "`" + name + "` has no stored result yet.\n", err
	}
	switch name {
	case "amqp1", "amqp010":
		r.Tables[0].relativeToW3("millrace µs")
	case "throughput":
		r.Tables[0].relativeToW3("messages/s")
	case "compare":
		r.Tables[len(r.Tables)-1].linkToLimitOfW12()
	case "connections":
		text = "![latency against rate](../results/connections/latency.svg)\n\n"
	case "aged":
		for _, c := range agedCharts {
			text += fmt.Sprintf("![%s over time](results/%s)\n\n", c.title, c.file)
		}
	case "bare":
		r.Tables[0].without("^millrace") // the part apps has these
		r.Beside = nil                   // the program has no version
	}
	for shown := &r; shown != nil; shown = shown.WithLavinMQ {
		for i, t := range shown.Tables {
			if shown != &r {
				t.without("^(millrace|rabbitmq)").Title = "LavinMQ is from an earlier run, so compare only its ratios. " + cmp.Or(t.Title, "Medians")
			}
			if number == "" || number == fmt.Sprint(i+1) {
				text += t.markdown()
			}
		}
		text += "<sub>" + strings.Join(slices.Insert(shown.facts(common), 0, "part `"+name+"`"), "; ") + "</sub>\n\n"
	}
	return strings.TrimSuffix(text, "\n"), err
}

// headline renders three workloads, and all those in which another broker has the higher rate or the lower CPU time.
func (m manual) headline() (string, error) {
	names := map[string]string{"W3": "persistent 1 KiB, confirmed after fdatasync", "A1": "tasks, each confirmed and acked singly", "S1": "100 B over the stream protocol"}
	top, lost := &table{Columns: []string{"[workload](docs/performance.md)", "messages/s", "RabbitMQ 4", "RabbitMQ's CPU time"}}, ""
	for _, part := range []string{"compare", "apps", "ordinary", "streams"} {
		r, err := m.load(part)
		if err != nil {
			return "", err
		}
		t := r.Tables[0]
		for _, row := range t.Rows {
			if name := names[row[0]]; name != "" {
				top.Rows = append(top.Rows, []string{name, t.cell(row, "millrace /s"), t.cell(row, "rabbitmq /s"), t.cell(row, "rabbitmq : millrace")})
			}
		}
		lost += r.losses("RabbitMQ", part) + cmp.Or(r.WithLavinMQ, &r).losses("LavinMQ", part)
	}
	mqtt, err := m.load("mqtt")
	if err != nil {
		return "", err
	}
	rows, wins := mqtt.Tables[0].Rows, 0
	for _, row := range rows {
		if r, isRate := ratio(row[2], row[1]), strings.HasSuffix(row[0], "/s"); isRate && r > 1 || !isRate && r > 0 && r < 1 {
			wins++
		}
	}
	return fmt.Sprintf("%sWhere Millrace loses:\n\n%s- Mosquitto: %d of the %d [MQTT rows](docs/reference/measurements.md#mqtt).\n", top.markdown(), lost, wins, len(rows)), nil
}

// losses returns a list item with the rows that another broker wins, or "".
func (r *result) losses(broker, part string) string {
	var won []string
	t, latencies := r.Tables[0], r.Tables[len(r.Tables)-1]
	for _, row := range latencies.Rows {
		if latencies.cell(row, "millrace") == unreached && cmp.Or(latencies.cell(row, strings.ToLower(broker)), unreached) != unreached {
			won = append(won, row[1]+" latency")
		}
	}
	for _, row := range t.Rows {
		of := func(unit string) float64 {
			return ratio(t.cell(row, strings.ToLower(broker)+unit), t.cell(row, "millrace"+unit))
		}
		name := strings.Replace(row[1], " that ", " a ", 1) // in the table, a drain refers to the row above it
		if rate, cost := of(" /s"), of(" µs"); rate > 1 {
			won = append(won, fmt.Sprintf("%s (%.2f× the rate)", name, rate))
		} else if cost > 0 && cost < 1 {
			won = append(won, fmt.Sprintf("%s (%.2f× the CPU time)", name, cost))
		}
	}
	if len(won) == 0 {
		return ""
	}
	return fmt.Sprintf("- %s, in `%s`: %s.\n", broker, part, strings.Join(won, "; "))
}
