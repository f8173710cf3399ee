package inspect

import (
	"cmp"
	"fmt"
	"path/filepath"
	"slices"
	"strings"
	"text/tabwriter"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/claims"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/render"
	"github.com/millrace-mq/millrace/tools/terminal"
	"github.com/millrace-mq/millrace/wal"
)

// fileLine is a line of 'millrace log ls --json'.
type fileLine struct {
	Kind       string      `json:"kind"` // file
	Name       string      `json:"name"`
	Generation string      `json:"generation"` // active, sealed or old
	Complete   bool        `json:"complete"`   // it has every record of its range; an old file may
	First      uint64      `json:"first"`      // its first record
	Last       uint64      `json:"last"`       // its last
	Records    int64       `json:"records"`    // that it holds
	Bytes      int64       `json:"bytes"`      // of the file
	Raw        int64       `json:"raw_bytes"`  // of its records, before compression
	Ratio      float64     `json:"ratio"`      // of raw bytes to the file's; 1 where nothing is compressed
	From       render.Time `json:"from"`
	To         render.Time `json:"to"`
	// Claims say why the file stays. Only a running broker knows them.
	Claims   []claims.Owner `json:"claims,omitzero"`
	*fileUse                // nil with --quick
}

// fileUse says how much of a file queues still need.
type fileUse struct {
	LiveRecords uint64 `json:"live_records"`
	Live        int64  `json:"live_bytes"`     // of records that queues hold
	Dead        int64  `json:"dead_bytes"`     // of all other records, in a file that is active or has live ones
	Retained    int64  `json:"retained_bytes"` // of a file without live records, which is kept as history
	Pins        []pin  `json:"pins"`           // the queue with the most records comes first
}

// pin is a queue that holds records of a file.
type pin struct {
	VHost   string          `json:"vhost"`
	Queue   string          `json:"queue"`
	ID      segment.QueueID `json:"queue_id"`
	Records uint64          `json:"records"`
	AtMost  bool            `json:"at_most,omitempty"` // some may have left the queue without a record
}

func describeFile(info wal.SegmentInfo) fileLine {
	f := fileLine{
		Kind: "file", Name: filepath.Base(info.Path), Generation: "active", Complete: !info.Compacted(), First: uint64(info.Base), Last: uint64(info.Last),
		Records: int64(info.Last) - int64(info.Base) + 1, Bytes: info.Size, Raw: info.End, Ratio: 1,
		From: render.Time{Time: info.MinTime}, To: render.Time{Time: info.MaxTime},
	}
	switch {
	case info.Old:
		f.Generation, f.Records, f.Raw = "old", int64(info.Records), info.Bytes
		f.Ratio = float64(info.Bytes) / float64(info.Size)
	case info.Sealed:
		f.Generation = "sealed"
	}
	return f
}

// LsCommand is 'millrace log ls'.
func LsCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "ls",
		Short: "list log files and the queues that need them",
		Long: `List the log files, oldest first, with their records, times, compression and the number of messages per queue.

Live bytes belong to messages that are still queued. Dead bytes are the rest of a file that is in use.
Retained files have no queued message: they stay as history, for undo, or until they are compacted or removed. Finding this out reads the log
once; --quick skips it. If the broker is running, the list also has the other claims that keep each file, and the largest owners.`,
		Example: `
  millrace log ls --data /var/lib/millrace
  millrace log ls --data /var/lib/millrace --quick
  millrace log ls --data /var/lib/millrace --json | jq 'select(.live_bytes > 0) | .pins[0].queue'`,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Files)
	return c
}

// list prints a line for each file of the log, oldest first.
func list(j *logscan.Job) error {
	reader, err := logscan.Open(j)
	if err != nil {
		return err
	}
	defer reader.Close()
	var contents *history.Contents
	if !j.Quick && len(reader.Log.Files()) > 0 {
		every := func(t *history.Topology, _ history.Moment) (queues []*history.Queue, _ error) {
			for q := range t.Queues() {
				if q.Exists() {
					queues = append(queues, q)
				}
			}
			return queues, nil
		}
		if contents, _, _, err = reader.Contents(logscan.Position{}, every); err != nil {
			return err
		}
	}
	files := make([]fileLine, 0, len(reader.Log.Files()))
	for _, info := range reader.Log.Files() {
		files = append(files, describeFile(info))
	}
	if contents != nil {
		addUse(files, contents, reader.Topology)
	}
	disk := askForClaims(j.Ctx, j.Data)
	if disk != nil {
		addClaims(files, disk)
	}
	out := j.Out
	if j.Output.JSON {
		err = display.JSON(out, files...)
	} else {
		err = display.Print(out, fileTable(files, contents != nil, terminal.Of(out))+ownerList(disk))
	}
	if err != nil {
		return err
	}
	return reader.End()
}

// addUse sets the use of files, which must be in log order.
func addUse(files []fileLine, contents *history.Contents, t *history.Topology) {
	spans := make([]history.Span, len(files))
	for i, f := range files {
		spans[i] = history.Span{First: segment.LSN(f.First), Last: segment.LSN(f.Last)}
	}
	unsure := make(map[segment.QueueID]bool)
	for held := range contents.Queues() {
		q := t.Queue(held.ID)
		unsure[held.ID] = q != nil && !q.Durable && held.Unknown(t) > 0
	}
	for i, held := range contents.Use(spans) {
		u := &fileUse{LiveRecords: held.Records, Live: min(int64(held.Bytes), files[i].Raw), Pins: []pin{}}
		if rest := files[i].Raw - u.Live; u.LiveRecords > 0 || files[i].Generation == "active" {
			u.Dead = rest
		} else {
			u.Retained = rest
		}
		for _, by := range held.Pins {
			made := pin{Queue: fmt.Sprintf("#%d", by.Queue), ID: by.Queue, Records: by.Records}
			if q := t.Queue(by.Queue); q != nil {
				made.VHost, made.Queue, made.AtMost = q.Host, q.String(), unsure[q.ID]
			}
			u.Pins = append(u.Pins, made)
		}
		slices.SortStableFunc(u.Pins, func(a, b pin) int { return cmp.Compare(b.Records, a.Records) })
		files[i].fileUse = u
	}
}

// fileTable formats files as text. used says that their use is known.
func fileTable(files []fileLine, used bool, t terminal.Terminal) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	line := func(generation, first, last, records, bytes, raw, ratio any, u *fileUse, from, to, pins string) {
		fmt.Fprintf(w, "%v\t%v\t%v\t%v\t%v\t%v\t%v\t", generation, first, last, records, bytes, raw, ratio)
		if u != nil {
			fmt.Fprintf(w, "%d\t%d\t%d\t", u.Live, u.Dead, u.Retained)
		}
		fmt.Fprintf(w, "%s\t%s\t", from, to)
		if pins != "" {
			fmt.Fprintf(w, "  %s", pins)
		}
		fmt.Fprintln(w)
	}
	usedHead := ""
	if used {
		usedHead = "live\tdead\tretained\t"
	}
	fmt.Fprintf(w, "generation\tfirst\tlast\trecords\tbytes\traw bytes\tratio\t%sfrom\tto\t", usedHead)
	if used || len(files) > 0 && files[0].Claims != nil {
		fmt.Fprint(w, "  held by")
	}
	fmt.Fprintln(w)
	total, most := fileLine{}, false
	if used {
		total.fileUse = &fileUse{}
	}
	for _, f := range files {
		line(f.Generation, f.First, f.Last, f.Records, f.Bytes, f.Raw, fmt.Sprintf("%.1f", f.Ratio), f.fileUse,
			display.Time(f.From.Time), display.Time(f.To.Time), f.keptBy())
		total.Records += f.Records
		total.Bytes += f.Bytes
		total.Raw += f.Raw
		if f.fileUse != nil {
			total.Live += f.Live
			total.Dead += f.Dead
			total.Retained += f.Retained
			most = most || slices.ContainsFunc(f.Pins, func(by pin) bool { return by.AtMost })
		}
	}
	line(fmt.Sprintf("files: %d", len(files)), "", "", total.Records, total.Bytes, total.Raw, "", total.fileUse, "", "", "")
	w.Flush()
	rows := trimLines(text.String())
	if width := t.Width(); width > 0 && widest(rows) > width {
		rows = narrowTable(files, total, width)
	}
	var out strings.Builder
	writeTable(&out, t, rows)
	if most {
		out.WriteString("* at most: the log does not say whether all of them are still in the queue\n")
	}
	return out.String()
}

// pins names the queues that hold most of a file.
func (u *fileUse) pins() string {
	if u == nil {
		return ""
	}
	const few = 3
	var texts []string
	for _, by := range u.Pins[:min(few, len(u.Pins))] {
		mark := ""
		if by.AtMost {
			mark = "*"
		}
		texts = append(texts, fmt.Sprintf("%s %d%s", display.Name(by.Queue), by.Records, mark))
	}
	if left := len(u.Pins) - few; left > 0 {
		texts = append(texts, fmt.Sprintf("%d more", left))
	}
	return strings.Join(texts, ", ")
}

// narrowTable formats files for a narrow terminal, with fewer columns, rounded sizes and times to the minute.
func narrowTable(files []fileLine, total fileLine, width int) string {
	var text strings.Builder
	w := tabwriter.NewWriter(&text, 0, 0, 2, ' ', tabwriter.AlignRight)
	fmt.Fprint(w, "generation\tfirst\tbytes\tlive\tdead\tretained\tfrom\t  held by\n")
	line := func(generation, first string, bytes int64, u *fileUse, from, keptBy string) {
		live, dead, retained := "", "", "" // as with --quick
		if u != nil {
			live, dead, retained = units.RoundSize(u.Live), units.RoundSize(u.Dead), units.RoundSize(u.Retained)
		}
		fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\t%s\t%s\t  %s\n", generation, first, units.RoundSize(bytes), live, dead, retained, from, keptBy)
	}
	for _, f := range files {
		line(f.Generation, fmt.Sprint(f.First), f.Bytes, f.fileUse, f.From.UTC().Format("01-02 15:04"), f.keptBy())
	}
	line(fmt.Sprintf("files: %d", len(files)), "", total.Bytes, total.fileUse, "", "")
	w.Flush()
	rows := trimLines(text.String())
	last, _, _ := strings.Cut(rows, "held by")
	return terminal.FoldTable(rows, width, len(last))
}

// trimLines removes the spaces at the end of each line.
func trimLines(table string) string {
	var b strings.Builder
	for line := range strings.Lines(table) {
		b.WriteString(strings.TrimRight(line, " \n") + "\n")
	}
	return b.String()
}

// widest is the number of characters of the longest line.
func widest(text string) (most int) {
	for line := range strings.Lines(text) {
		most = max(most, utf8.RuneCountInString(strings.TrimSuffix(line, "\n")))
	}
	return most
}
