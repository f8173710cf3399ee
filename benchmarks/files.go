package benchmarks

import (
	"cmp"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/HdrHistogram/hdrhistogram-go"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/load"
)

// files are what a run writes beside its table. The first error of each is kept until close.
type files struct {
	csvFile, hdrFile *os.File // nil: not asked for
	csv              *csv.Writer
	hdr              *hdrhistogram.HistogramLogWriter
	folder           string // of --out, or ""
	results          []load.Result
	start            time.Time
	err              error
}

// csvColumns are rates and microseconds of about a second each.
func csvColumns() []string {
	return []string{
		"workload", "phase", "measured", "seconds", "declared_per_s", "sent_per_s", "confirmed_per_s", "delivered_per_s",
		"confirm_p50_us", "confirm_p99_us", "confirm_max_us", "end_to_end_p50_us", "end_to_end_p99_us", "end_to_end_max_us",
	}
}

func openFiles(o output) (*files, error) {
	f := &files{start: time.Now(), folder: o.folder}
	if o.folder != "" { // fail now, and not after the run
		if err := cmp.Or(os.MkdirAll(o.folder, 0o755), mayWrite(filepath.Join(o.folder, resultsFile), o.force)); err != nil {
			return nil, err
		}
	}
	if o.csv != "" {
		if f.csvFile, f.err = create(o.csv, o.force); f.err != nil {
			return nil, f.err
		}
		f.csv = csv.NewWriter(f.csvFile)
		f.keep(f.csv.Write(csvColumns()))
	}
	if o.hdr != "" {
		file, err := create(o.hdr, o.force)
		if err != nil {
			return nil, errors.Join(err, f.close())
		}
		f.hdrFile, f.hdr = file, hdrhistogram.NewHistogramLogWriter(file)
		f.keep(f.hdr.OutputLogFormatVersion())
		f.keep(f.hdr.OutputComment("[Latencies in nanoseconds, by millrace bench]"))
		f.keep(f.hdr.OutputStartTime(f.start.UnixMilli()))
		f.keep(f.hdr.OutputLegend())
	}
	return f, f.err
}

// create makes a file that grows while the load runs.
func create(path string, force bool) (*os.File, error) {
	if err := mayWrite(path, force); err != nil {
		return nil, err
	}
	return os.Create(path)
}

// mayWrite refuses a file that is not empty: it may be the result of another run.
func mayWrite(path string, force bool) error {
	if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() && info.Size() > 0 && !force {
		return fmt.Errorf("%s already exists; use --force to overwrite it", path)
	}
	return nil
}

const resultsFile = "results.json"

// write writes a file into the folder.
func (f *files) write(name string, content func(io.Writer) error) {
	file, err := os.Create(filepath.Join(f.folder, name))
	if err == nil {
		err = errors.Join(content(file), file.Close())
	}
	f.keep(err)
}

func (f *files) writeJSON(name string, v any) {
	f.write(name, func(w io.Writer) error { return json.NewEncoder(w).Encode(v) })
}

// writeFolder writes the results, and a chart for each. The charts after the first are numbered.
func (f *files) writeFolder() {
	f.writeJSON(resultsFile, documentOf(f.results))
	for i, r := range f.results {
		name := "timeline.svg"
		if i > 0 {
			name = fmt.Sprintf("timeline-%d.svg", i+1)
		}
		if r.Timeline != nil {
			f.write(name, func(w io.Writer) error { return timelineChart(&r).Write(w, chart.SVG) })
		}
	}
}

func (f *files) keep(err error) { f.err = cmp.Or(f.err, err) }

// tick writes and flushes a line of the CSV file, so that the file can be followed.
func (f *files) tick(workload string, t load.Tick) {
	if f.csv == nil {
		return
	}
	line := []string{workload, t.Phase, strconv.FormatBool(!t.WarmUp), strconv.FormatFloat(t.At.Seconds(), 'f', 3, 64)}
	for _, n := range []uint64{t.Declared, t.Sent, t.Confirmed, t.Delivered} {
		line = append(line, strconv.FormatFloat(perSecond(n, t.Span), 'f', 1, 64))
	}
	for _, l := range []*load.Latency{t.Confirm, t.EndToEnd} {
		if l == nil {
			line = append(line, "", "", "")
			continue
		}
		for _, d := range []time.Duration{l.P50, l.P99, l.Max} {
			line = append(line, strconv.FormatFloat(float64(d)/1e3, 'f', 1, 64))
		}
	}
	f.keep(f.csv.Write(line))
	f.csv.Flush()
}

// result writes the histograms of a phase, each with a tag that names it.
func (f *files) result(r load.Result) {
	if f.results = append(f.results, r); f.hdr == nil {
		return
	}
	end := time.Now()
	for _, h := range []struct {
		kind      string
		histogram *hdrhistogram.Histogram
	}{{"confirm", r.ConfirmHistogram}, {"end-to-end", r.EndToEndHistogram}} {
		if h.histogram == nil || h.histogram.TotalCount() == 0 {
			continue
		}
		h.histogram.SetTag(r.Workload + "." + h.kind)
		h.histogram.SetStartTimeMs(end.Add(-r.Elapsed).UnixMilli())
		h.histogram.SetEndTimeMs(end.UnixMilli())
		f.keep(f.hdr.OutputIntervalHistogram(h.histogram))
	}
}

func (f *files) close() error {
	if f.folder != "" && f.results != nil {
		f.writeFolder()
	}
	if f.csv != nil {
		f.csv.Flush()
		f.keep(f.csv.Error())
	}
	for _, file := range []*os.File{f.csvFile, f.hdrFile} {
		if file != nil {
			f.keep(file.Close())
		}
	}
	if f.err != nil {
		return fmt.Errorf("write results: %w", f.err)
	}
	return nil
}
