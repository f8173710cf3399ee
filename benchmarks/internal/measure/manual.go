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
		return "Measured at " + strings.Join(common, "; ") + ".\n", nil
	}
	r, err := m.load(name)
	if len(r.Tables) == 0 {
		return "`" + name + "` has no stored result yet.\n", err
	}
	switch name {
	case "compare":
		r.Tables[len(r.Tables)-1].linkToLimitOfW12()
	case "connections":
		text = "![latency against rate](../results/connections/latency.svg)\n\n"
	case "aged":
		for _, c := range agedCharts {
			text += fmt.Sprintf("![%s over time](../results/%s)\n\n", c.title, c.file)
		}
	}
	for shown := &r; shown != nil; shown = shown.WithLavinMQ {
		for i, t := range shown.Tables {
			if shown != &r {
				t.without("^(millrace|rabbitmq)").Title = "LavinMQ is from an earlier run, so compare only its ratios. " + cmp.Or(t.Title, "Medians")
			}
			if number == "" || number == fmt.Sprint(i+1) {
				text += t.spellOut().markdown()
			}
		}
		text += "<sub>" + strings.Join(slices.Insert(shown.facts(common), 0, "part `"+name+"`"), "; ") + "</sub>\n\n"
	}
	return strings.TrimSuffix(text, "\n"), err
}
