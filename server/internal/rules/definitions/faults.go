package definitions

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// Faults lists the faults of a file, in its order.
type Faults struct {
	list  []fault // the first maxFaultsKept that were found
	count int
}

// maxFaultsKept bounds the memory of a file that is nothing but faults.
const maxFaultsKept = 10_000

type fault struct {
	where Where
	text  string
	whole bool // text begins with its place
}

// maxFaultsShown bounds the faults in an error, and the notes. More skipped definitions are listed, because they will be missing in the
// broker.
const maxFaultsShown, maxSkippedShown = 10, 100

// Error returns a fault a line, as in
//
//	definitions.json:12:7: queues[3].arguments.x-message-ttl: expected integer, got longstr
func (e *Faults) Error() string { return strings.Join(e.format(maxFaultsShown), "\n") }

// Lines returns what Error does, line by line, and more of it.
func (e *Faults) Lines() []string { return e.format(maxSkippedShown) }

// Join adds the faults of another.
func (e *Faults) Join(other *Faults) {
	e.list = append(e.list, other.list...)
	e.count += other.count
}

// format formats findings in the order of the file, and counts those beyond most. Finding line numbers searches the whole file for each
// line, which may have many megabytes.
func (e *Faults) format(most int) []string {
	sorted := slices.SortedStableFunc(slices.Values(e.list), func(a, b fault) int { return cmp.Compare(a.where.at, b.where.at) })
	var lines []string
	for _, f := range sorted[:min(len(sorted), most)] {
		if !f.whole {
			f.text = f.where.String() + ": " + f.text
		}
		lines = append(lines, f.text)
	}
	if more := e.count - most; more > 0 {
		lines = append(lines, fmt.Sprintf("and %d more", more))
	}
	return lines
}

// Err returns the faults as an error, or nil if there are none.
func (e *Faults) Err() error {
	if len(e.list) == 0 {
		return nil
	}
	return e
}

// Add adds a fault of something that stands in a file.
func (e *Faults) Add(where Where, format string, args ...any) {
	if e.count++; len(e.list) < maxFaultsKept {
		e.list = append(e.list, fault{where: where, text: fmt.Sprintf(format, args...)})
	}
}

// AddLines adds the faults that [Faults.Lines] has returned on another node.
func (e *Faults) AddLines(lines []string) {
	for _, text := range lines {
		e.list = append(e.list, fault{text: text, whole: true})
	}
	e.count += len(lines)
}

// Where is a place in a file. Line and column are computed when it is printed.
type Where struct {
	document *document
	at       int // offset
	path     string
}

// String returns the place for people, as in definitions.json:12:7: queues[3].
func (w Where) String() string {
	if w.document == nil {
		return "definitions"
	}
	l, c := line(w.document.data, w.at)
	text := fmt.Sprintf("%s:%d:%d", w.document.file, l, c)
	if w.path != "" {
		text += ": " + w.path
	}
	return text
}

// InExport reports whether the place is in a file that a broker wrote.
func (w Where) InExport() bool { return w.document != nil && w.document.ofBroker }
