package measure

import (
	"fmt"
	"slices"
	"time"

	"github.com/dustin/go-humanize"

	"github.com/millrace-mq/millrace/benchmarks/internal/slowdisk"
)

// volumeFigures are the raw figures of the part volume. They are stored for the README, and for runs that measure only one broker.
type volumeFigures struct {
	PerQueue int            `json:"messages_per_queue"`
	Idle     time.Duration  `json:"idle"`
	RunTime  time.Duration  `json:"run_time"`
	Rows     []volumeFigure `json:"rows"`
}

// volumeFigure is one broker's outcome in one row. Durations are stored in nanoseconds.
type volumeFigure struct {
	Row      string          `json:"row"`
	Broker   string          `json:"broker"`
	Version  string          `json:"version,omitempty"` // of RabbitMQ
	Messages int             `json:"messages"`          // 0: a light publisher's neighbour did not run
	Elapsed  time.Duration   `json:"elapsed"`
	Disk     slowdisk.Counts `json:"disk"`

	// Only for the light publisher.
	P50 time.Duration `json:"p50,omitempty"`
	P99 time.Duration `json:"p99,omitempty"`
	Max time.Duration `json:"max,omitempty"`
}

func (f *volumeFigure) perSecond(n int64) float64  { return float64(n) / f.Elapsed.Seconds() }
func (f *volumeFigure) perMessage(n int64) float64 { return float64(n) / float64(f.Messages) }
func (f *volumeFigure) rate() float64              { return f.perSecond(int64(f.Messages)) }
func (f *volumeFigure) wholeRate() string          { return humanize.Comma(int64(f.rate() + 0.5)) }

// share is the bodies' part of the disk's bytes per second.
func (f *volumeFigure) share() float64 { return f.rate() * volumeBodySize / slowdisk.BytesPerSecond }

func (f *volumeFigure) String() string {
	if f.Messages == 0 {
		return "the neighbour did not run"
	}
	text := fmt.Sprintf("%6.0f messages/s for %.2f s; per message %.4f reads, %.4f writes, %.0f bytes read, %.0f written; disk %.0f operations/s, %.0f MB/s",
		f.rate(), f.Elapsed.Seconds(), f.perMessage(f.Disk.Reads), f.perMessage(f.Disk.Writes), f.perMessage(f.Disk.BytesRead),
		f.perMessage(f.Disk.BytesWritten), f.perSecond(f.Disk.Reads+f.Disk.Writes), f.perSecond(f.Disk.Bytes())/1e6)
	if f.Max > 0 {
		text = f.latencies() + " ms; " + text
	}
	return text
}

func (f *volumeFigure) latencies() string {
	return fmt.Sprintf("%.1f/%.1f/%.0f", f.P50.Seconds()*1000, f.P99.Seconds()*1000, f.Max.Seconds()*1000)
}

// volumeGoal is what a row must achieve.
type volumeGoal struct {
	text          string
	needsRabbitMQ bool
	met           func(millrace, rabbitMQ *volumeFigure) bool
}

var (
	readInRuns = &volumeGoal{"RabbitMQ's rate, under 0.1 reads", true, func(m, r *volumeFigure) bool {
		return m.rate() >= r.rate() && m.perMessage(m.Disk.Reads) < 0.1
	}}
	twiceAsFast  = &volumeGoal{"twice RabbitMQ's rate", true, func(m, r *volumeFigure) bool { return m.rate() >= 2*r.rate() }}
	thriceAsFast = &volumeGoal{"three times RabbitMQ's rate", true, func(m, r *volumeFigure) bool { return m.rate() >= 3*r.rate() }}
	fillsTheDisk = &volumeGoal{"above RabbitMQ, 70%", true, func(m, r *volumeFigure) bool { return m.rate() > r.rate() && m.share() >= 0.7 }}
	staysLight   = &volumeGoal{"p99 ≤ 25", false, func(m, _ *volumeFigure) bool { return m.P99 <= 25*time.Millisecond }}
)

// volumeRow is a row of the part's tables.
type volumeRow struct {
	name, title string
	goal        *volumeGoal // nil for none
	rabbitMQ    string      // the row of RabbitMQ to compare with, if it is another
}

var (
	rateRows = []volumeRow{
		{"drain", "drain one of 100 queues", readInRuns, ""},
		{"drain-leader", "the same, new leader", readInRuns, "drain"},
		{"drain-fresh", "the same, no idle time", twiceAsFast, ""},
		{"drain-busy", "the same, beside publishers, with little memory", twiceAsFast, ""},
		{"replay", "replay one of 100 streams", readInRuns, ""},
		{"replay-leader", "the same, new leader", readInRuns, "replay"},
		{"replay-fresh", "the same, no idle time", twiceAsFast, ""},
		{"drain-all", "drain all 100 queues", fillsTheDisk, ""},
		{"publish", "publish with confirms", fillsTheDisk, ""},
		{"flow", "the same, with a consumer", fillsTheDisk, ""},
		{"paced", "the same, paced", nil, ""},
		{"fill", "publish to 100 queues in turn, without consumers", thriceAsFast, ""},
		{"fill-streams", "the same for streams", thriceAsFast, ""},
	}
	lightRows = []volumeRow{
		{"alone", "nothing", nil, ""},
		{"bulk", "eight bulk publishers", staysLight, ""},
		{"scattered", "a scattered drain", staysLight, ""},
		{"filtered", "a filtered replay", staysLight, ""},
		{"compaction", "compaction", staysLight, ""},
		{"regrouping", "regrouping", staysLight, ""},
		{"check", "the background check", staysLight, ""},
		{"backup", "a backup", staysLight, ""},
	}
)

func volumeRowNames() (names []string) {
	for _, row := range slices.Concat(rateRows, lightRows) {
		names = append(names, row.name)
	}
	return names
}

// of returns the figures of a row. Either is nil if it has not been measured.
func (v *volumeFigures) of(row volumeRow) (millrace, rabbitMQ *volumeFigure) {
	for i, f := range v.Rows {
		if f.Broker == ours && f.Row == row.name {
			millrace = &v.Rows[i]
		} else if f.Broker == theirs && (f.Row == row.name || f.Row == row.rabbitMQ) {
			rabbitMQ = &v.Rows[i]
		}
	}
	return millrace, rabbitMQ
}

const (
	goalMet = "yes"
	noGoal  = "none"
)

// verdict returns a row's goal, and whether it is met. A goal is not met without the figures that it needs.
func (v *volumeFigures) verdict(row volumeRow) (goal, verdict string) {
	m, r := v.of(row)
	switch {
	case row.goal == nil:
		return noGoal, "-"
	case m == nil || m.Messages == 0 || r == nil && row.goal.needsRabbitMQ:
		return row.goal.text, "unknown"
	case row.goal.met(m, r):
		return row.goal.text, goalMet
	}
	return row.goal.text, "**no**"
}

// tabulate writes the rows that have a figure, and notes RabbitMQ's version.
func (v *volumeFigures) tabulate(s *sheet) {
	s.result.Volume = v
	for _, f := range v.Rows {
		if f.Broker == theirs && !slices.Contains(s.result.Beside, f.Version) {
			s.result.Beside = append(s.result.Beside, f.Version)
		}
	}
	title := fmt.Sprintf("Each queue or stream holds %d messages, and the broker has been idle for %.0f s", v.PerQueue, v.Idle.Seconds())
	columns := []string{"load", "Millrace, messages/s", "RabbitMQ, messages/s", "Millrace, reads+writes per message", "RabbitMQ, the same", "share of 125 MB/s", "Millrace, bytes written per byte"}
	rate := (*volumeFigure).wholeRate
	operations := func(f *volumeFigure) string {
		return fmt.Sprintf("%.3f+%.3f", f.perMessage(f.Disk.Reads), f.perMessage(f.Disk.Writes))
	}
	share := func(f *volumeFigure) string { return fmt.Sprintf("%.0f%%", 100*f.share()) }
	written := func(f *volumeFigure) string {
		return fmt.Sprintf("%.2f", f.perMessage(f.Disk.BytesWritten)/volumeBodySize)
	}
	v.table(s, title, columns, rateRows, func(m, r *volumeFigure) []string {
		return []string{m.cell(rate), r.cell(rate), m.cell(operations), r.cell(operations), m.cell(share), m.cell(written)}
	})

	columns = []string{"beside", "Millrace", "RabbitMQ", "Millrace's disk, MB/s"}
	traffic := func(f *volumeFigure) string { return fmt.Sprintf("%.0f", f.perSecond(f.Disk.Bytes())/1e6) }
	v.table(s, "A light publisher's wait for each confirm in ms: p50/p99/maximum", columns, lightRows, func(m, r *volumeFigure) []string {
		return []string{m.cell((*volumeFigure).latencies), r.cell((*volumeFigure).latencies), m.cell(traffic)}
	})
}

func (v *volumeFigures) table(s *sheet, title string, columns []string, rows []volumeRow, cells func(m, r *volumeFigure) []string) {
	begun := false
	for _, row := range rows {
		m, r := v.of(row)
		if m == nil && (r == nil || row.rabbitMQ != "") {
			continue
		}
		if !begun {
			s.Table(title, append(columns, "goal", "met")...)
			begun = true
		}
		goal, verdict := v.verdict(row)
		s.Row(slices.Concat([]string{row.title}, cells(m, r), []string{goal, verdict})...)
	}
}

// cell formats a figure that may be missing.
func (f *volumeFigure) cell(format func(*volumeFigure) string) string {
	if f == nil || f.Messages == 0 {
		return "-"
	}
	return format(f)
}

// judge reports the rows of Millrace that have not met their goals.
func (v *volumeFigures) judge(s *sheet) {
	var missed []string
	judged := false
	for _, row := range slices.Concat(rateRows, lightRows) {
		m, _ := v.of(row)
		if goal, verdict := v.verdict(row); m != nil && goal != noGoal {
			judged = true
			if verdict != goalMet {
				missed = append(missed, row.name)
			}
		}
	}
	if judged {
		s.noneMissed("each measured row meets its goal", missed)
	}
}
