package measure

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/chart"
	"github.com/millrace-mq/millrace/benchmarks/contender"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/dev/smalldisk"
)

// agedPeriods divides a run by published bytes.
const agedPeriods = 20

// agedRun is one broker's aged run, and its results.
type agedRun struct {
	agedSize
	kind     agedKind
	past     *pastLoad // nil without queues
	broker   agedBroker
	volume   *smalldisk.Volume
	progress io.Writer

	mu        sync.Mutex // guards this group while the clients run
	published int64      // confirmed bytes of bodies
	due       time.Time  // see pause
	periods   []period
	current   period
	atBegin   agedCounters // of the current period

	tally
	usage    contender.Usage
	alarms   int
	mostLive int64 // bytes; only of the mix
}

// agedCounters only grow. written and read are the device's bytes, so they include the index and the file system's journal.
type agedCounters struct {
	at                       time.Time
	published, written, read int64
}

func (r *agedRun) readCounters() (agedCounters, error) {
	written, err := r.volume.Written()
	read, readErr := r.volume.BytesRead()
	return agedCounters{time.Now(), r.published, written, read}, errors.Join(err, readErr)
}

// period is a part of a run.
type period struct {
	from, to agedCounters
	confirms []time.Duration // of each batch
	fullest  float64         // the greatest use of the disk, in percent
}

func (p period) bytes() float64   { return float64(p.to.published - p.from.published) }
func (p period) rate() float64    { return p.bytes() / 1e6 / p.to.at.Sub(p.from.at).Seconds() }
func (p period) p99() float64     { return scorecard.Percentile(p.confirms, 99).Seconds() * 1000 }
func (p period) written() float64 { return float64(p.to.written-p.from.written) / p.bytes() }
func (p period) read() float64    { return float64(p.to.read-p.from.read) / p.bytes() }

func joinPeriods(periods []period) period {
	all := period{from: periods[0].from}
	for _, p := range periods {
		all.to, all.confirms, all.fullest = p.to, append(all.confirms, p.confirms...), max(all.fullest, p.fullest)
	}
	return all
}

// quarter counts from 1.
func (r *agedRun) quarter(n int) period {
	return joinPeriods(r.periods[(n-1)*agedPeriods/4 : n*agedPeriods/4])
}

func (r *agedRun) percent(bytes int64) float64 { return 100 * float64(bytes) / float64(r.disk()) }

// record counts a confirmed batch, and reports whether the run is over.
func (r *agedRun) record(bytes int64, took time.Duration) (done bool, err error) {
	free, err := r.volume.Free()
	if err != nil {
		return false, err
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.published += bytes
	p := &r.current
	p.confirms, p.fullest = append(p.confirms, took), max(p.fullest, 100-r.percent(free))
	if r.published >= r.disk()*int64(r.passes*(len(r.periods)+1))/agedPeriods {
		p.from = r.atBegin
		p.to, err = r.readCounters()
		fmt.Fprintf(r.progress, "%s, %5.1f GB: %3.0f MB/s, confirm p99 %4.0f ms, disk up to %2.0f%% full, %.2f bytes written and %.2f read per byte\n",
			r.broker.name, float64(r.published)/1e9, p.rate(), p.p99(), p.fullest, p.written(), p.read())
		r.periods = append(r.periods, *p)
		r.atBegin, r.current = p.to, period{}
	}
	return len(r.periods) >= agedPeriods, err
}

// figures returns the heading and the cell of each row.
func (r *agedRun) figures() [][2]string {
	second, last, all := r.quarter(2), r.quarter(4), joinPeriods(r.periods)
	both := func(format string, of func(period) float64) string {
		return fmt.Sprintf(format+" / "+format, of(second), of(last))
	}
	return [][2]string{
		{"MB/s, second / last quarter", both("%.0f", period.rate)},
		{"confirm p99 of a batch in ms, second / last quarter", both("%.0f", period.p99)},
		{"bytes written per byte, second / last quarter", both("%.2f", period.written)},
		{"bytes read per byte, second / last quarter", both("%.2f", period.read)},
		{"live bodies at the end, uncompressed, as a share of the disk", fmt.Sprintf("%.0f%%", r.percent(int64(r.kept)*agedBodySize))},
		{"greatest use of the disk, whole run / last quarter", fmt.Sprintf("%.0f%% / %.0f%%", all.fullest, last.fullest)},
		{"disk alarms", fmt.Sprint(r.alarms)},
		{"CPU seconds per GB", fmt.Sprintf("%.1f", r.usage.CPU.Seconds()/all.bytes()*1e9)},
		{"peak memory without mapped files, in MiB", mebibytes(r.usage.PeakAnon)},
		{"messages confirmed", fmt.Sprint(r.published / agedBodySize)},
		{"of those, acked / dropped by a limit / read back at the end", fmt.Sprintf("%d / %d / %d", r.acked, r.dropped, r.kept)},
	}
}

func (s agedSize) title() string {
	pace := "at full speed"
	if s.rate > 0 {
		pace = fmt.Sprintf("at up to %d MB/s", s.rate)
	}
	return fmt.Sprintf("%g GB through a disk of %g GB, %s", float64(s.megabytes*s.passes)/1000, float64(s.megabytes)/1000, pace)
}

func (b *agedBench) tabulate(t *trial, runs ...*agedRun) {
	columns := []string{""}
	var rows [][]string
	for _, r := range runs {
		columns = append(columns, r.broker.name)
		for i, figure := range r.figures() {
			if i == len(rows) {
				rows = append(rows, []string{figure[0]})
			}
			rows[i] = append(rows[i], figure[1])
		}
	}
	t.sheet.Table(b.size.title(), columns...)
	for _, row := range rows {
		t.sheet.Row(row...)
	}
}

// agedCharts are stored in resultsFolder.
var agedCharts = []struct {
	file, title string
	series      []string
	values      func(period) []float64
}{
	{"aged-rate.svg", "Rate and latency", []string{"MB/s", "confirm p99, ms"}, func(p period) []float64 { return []float64{p.rate(), p.p99()} }},
	{"aged-disk.svg", "Disk use", []string{"% full", "written/byte", "read/byte"}, func(p period) []float64 { return []float64{p.fullest, p.written(), p.read()} }},
}

// draw writes agedCharts.
func (r *agedRun) draw() (err error) {
	for _, c := range agedCharts {
		lines := chart.Lines{
			Title: c.title, Subtitle: r.title(), Across: "minutes; each point covers a twentieth of the data",
			Series: c.series, Values: make([][]float64, len(c.series)),
			Format: func(v float64) string {
				if v < 10 {
					return fmt.Sprintf("%.2f", v)
				}
				return fmt.Sprintf("%.0f", v)
			},
		}
		for _, p := range r.periods {
			lines.Places = append(lines.Places, fmt.Sprintf("%.1f", p.to.at.Sub(r.periods[0].from.at).Minutes()))
			for i, v := range c.values(p) {
				lines.Values[i] = append(lines.Values[i], math.Round(v*100)/100) // tiny values would stretch the logarithmic axis
			}
		}
		var picture bytes.Buffer
		err = errors.Join(err, lines.Write(&picture, chart.SVG))
		err = errors.Join(err, os.WriteFile(filepath.Join(resultsFolder, c.file), picture.Bytes(), 0o644))
	}
	return err
}
