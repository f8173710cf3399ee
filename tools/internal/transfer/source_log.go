package transfer

import (
	"cmp"
	"context"
	"fmt"
	"path/filepath"
	"slices"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/outcome"
	"github.com/millrace-mq/millrace/tools/republish"
	"github.com/millrace-mq/millrace/tools/selection"
)

// logSource reads messages from a data folder's log: all that were published, or the contents of queues.
type logSource struct {
	job      *logscan.Job
	selected logquery.Selection
	held     bool             // select the contents of queues
	at       string           // --at; empty for now
	position logscan.Position // at, parsed
	now      time.Time
	// A replay needs the newest names of a backup, unless it names the virtual host to which it sends.
	replays, namesHost bool
	countsUntold       bool // the caller reports the messages with unknown outcomes, so they are no fault

	// The first call of open sets these three, so that each yields the same messages every time.
	restores *logscan.Restores
	found    *heldMessages         // nil without --held
	declared []archive.Declaration // the queues that held them

	host   string          // of the last message
	queues map[string]bool // collects the queues of the messages, unless it is nil

	current *history.Topology // at the end of the log, once it has been opened
	former  logscan.FormerHosts
	gap     *api.HistoryGap // nil if the history covers the selection
	resumed segment.LSN     // the last record that an earlier run of the replay has sent

	reader        *logscan.Reader
	unread        bool // the reader was opened for the next call of each
	filter        *selection.Filter
	progressLabel string // empty for no progress bar
}

// newLogSource returns the source of a job's selection.
func newLogSource(j *logscan.Job) *logSource {
	return &logSource{job: j, selected: j.Selection, held: j.Held, at: j.At, now: j.Now}
}

// check validates the flags.
func (s *logSource) check() error {
	s.held = s.held || s.at != ""
	if s.held && len(s.selected.Queues) == 0 {
		return command.Usagef("--held and --at need --queue")
	}
	if _, err := selection.Compile(&s.selected, s.now, (*logscan.Reader)(nil)); err != nil {
		return command.Usage(err)
	}
	return s.asOf(s.now)
}

// asOf sets the time from which relative times count.
func (s *logSource) asOf(now time.Time) (err error) {
	s.now, s.job.Now = now, now
	s.position, err = logscan.ParsePosition(s.at, now)
	return err
}

// String returns the data folder's path, or the backup's.
func (s *logSource) String() string {
	if backup := s.job.Backup; backup != nil {
		return backup.String()
	}
	path, err := filepath.Abs(s.job.Data)
	if err != nil {
		return s.job.Data
	}
	return path
}

func (s *logSource) heldAt() segment.LSN {
	if s.found == nil {
		return 0
	}
	return s.found.last
}

// resume limits the selection to that of a replay's first run, whose copies must not be selected too.
func (s *logSource) resume(p *republish.Progress) error {
	switch {
	case p.End != 0:
		s.selected.To, s.selected.Limit = fmt.Sprint(p.End), 0
	case p.LSN != 0 && s.selected.To == "": // an older version has written the file
		s.selected.To = p.Begun.Format(time.RFC3339Nano)
	}
	if s.resumed = p.LSN; p.HeldAt != 0 {
		s.at = fmt.Sprint(p.HeldAt)
	}
	return s.asOf(p.Begun)
}

// open opens the log for one pass.
func (s *logSource) open() (err error) {
	if s.reader != nil {
		s.reader.Close()
	}
	if s.reader, err = logscan.Open(s.job); err != nil {
		return err
	}
	if s.filter, err = s.reader.Filter(&s.selected); err != nil {
		return err
	}
	choice := logscan.ColdChoice{Selected: &s.selected, Filter: s.filter}
	if !s.held && !s.job.Follow {
		err = s.reader.IncludeCold(choice)
	}
	if s.restores == nil && err == nil {
		err = s.survey()
	}
	if s.held && err == nil && len(s.found.streams) > 0 {
		choice.Held, choice.At = s.found.streams, s.found.last
		err = s.reader.IncludeCold(choice)
	}
	if err != nil {
		return err
	}
	s.reader.Restores, s.reader.Former = s.restores, s.former.WithoutCounts()
	if !s.job.Follow { // for a follower, a gap is an error
		s.noteGap()
	}
	return nil
}

// survey checks the selected names, and finds out what the records of messages do not say: which were restored to queues, and which are held.
func (s *logSource) survey() (err error) {
	r, names := s.reader, s.selected
	if s.held { // contents checks them as of the position
		names.Queues = nil
	}
	r.GoToEnd()
	s.current, s.former = r.Topology, logscan.AllFormerHosts(r.Topology, r.LastRead())
	if err := s.lookPastRange(); err != nil {
		return err
	}
	if !s.held {
		r.FindRestores(s.filter.Start(r.Log.Find), r.LastRestore(names.Queues))
	}
	if err := r.CheckNamesFromEnd(&names); err != nil {
		return err
	}
	if s.held {
		s.found, err = s.contents()
	}
	s.restores = r.Restores
	return cmp.Or(err, r.Interrupted())
}

// lookPastRange gives a replay the newest bindings and virtual hosts of a backup, whose reader ends with the range. A virtual host's name
// may belong to another tenant by now.
func (s *logSource) lookPastRange() error {
	if !s.replays {
		return nil
	}
	newest, err := s.job.NewestInBackup()
	switch {
	case err != nil && !s.namesHost:
		return fmt.Errorf("%w; a replay needs the end of the backup, unless --to-url names the virtual host", err)
	case err == nil && newest != nil:
		s.current, s.former = newest.Topology, logscan.AllFormerHosts(newest.Topology, newest.LastRead())
	}
	return nil
}

func (s *logSource) heldQueues() ([]archive.Declaration, error) {
	err := s.open()
	s.unread = err == nil
	return s.declared, err
}

func (s *logSource) each(ctx context.Context, fn func(*archive.Message) error) error {
	if !s.unread {
		if err := s.open(); err != nil {
			return err
		}
	}
	if s.unread = false; s.held {
		return s.eachHeld(ctx, s.found, fn)
	}
	from := s.filter.Start(s.reader.Log.Find)
	scan := logscan.Scan{Reader: s.reader, Filter: s.filter, Known: s.current, Copies: true}
	scan.Begin(from)
	if s.progressLabel != "" {
		s.reader.ShowProgress(s.progressLabel, from)
	}
	var copies ancestry
	for scan.Next() {
		r := s.reader.Record()
		if r.Kind() != segment.KindPublish {
			continue
		}
		original := copies.follow(r.LSN(), logscan.OriginalOf(r), r.Flags())
		if s.reader.IsInternal() || !scan.Match() {
			continue
		}
		copies.selected.Add(uint64(r.LSN()))
		if err := s.emit(fn, original, nil); err != nil {
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err(), s.reader.Interrupted())
}

// eachHeld is each for the contents of queues.
func (s *logSource) eachHeld(ctx context.Context, found *heldMessages, fn func(*archive.Message) error) error {
	all, first, last := found.all, found.last, s.reader.ColdEnd()
	if !all.IsEmpty() {
		first, last = segment.LSN(all.Minimum()), max(last, segment.LSN(all.Maximum()))
	} else if last == 0 {
		return nil
	}
	s.reader.Begin(first)
	s.reader.MergeAllCold()
	s.reader.OnlyHeld = true
	if s.progressLabel != "" {
		s.reader.ShowProgress(s.progressLabel, first)
	}
	for !s.filter.Done() && s.reader.NextMessage() && s.reader.LSN() <= last {
		isHeld := all.Contains(uint64(s.reader.LSN())) || len(s.reader.InCold) > 0
		if !isHeld || !s.filter.Match(s.reader.Record(), s.reader.Time, s.reader.Queues) {
			continue
		}
		if err := s.emit(fn, 0, found); err != nil { // in a queue's contents, each copy counts
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err(), s.reader.Interrupted())
}

// heldMessages are the contents of queues at a position, by queue and together.
type heldMessages struct {
	queues  map[segment.QueueID]*history.Held
	streams []*history.Queue // those of the queues that are streams; all lacks their cold messages
	all     *roaring64.Bitmap
	last    segment.LSN // the record as of which they were held
	time    time.Time   // of that record

	released map[queuedMessage]int64 // when, in ms; nil until schedule needs it
}

// contents returns the messages in the selected queues at the position.
func (s *logSource) contents() (*heldMessages, error) {
	contents, last, _, err := s.reader.Contents(s.position, s.selectedQueues)
	if err != nil {
		return nil, err
	}
	queues, err := s.selectedQueues(s.reader.Topology, last)
	if err != nil {
		return nil, err
	}
	found := &heldMessages{queues: map[segment.QueueID]*history.Held{}, all: roaring64.New(), last: last.LSN, time: last.Time}
	oldest := last.LSN
	for _, q := range queues {
		held := contents.Queue(q.ID)
		s.declared, found.queues[q.ID] = append(s.declared, declarationOf(s.reader.Topology, q)), held
		if q.Stream {
			found.streams = append(found.streams, q)
		}
		if first, _ := held.Ends(); first != 0 {
			oldest = min(oldest, first)
		}
		if n := s.reader.Unknown(held); n > 0 {
			s.reader.HideProgress()
			s.job.Warn(logquery.AcksUnlogged, "queue %s: %s may have been consumed already; the log lacks the acks of transient messages from that time",
				display.Name(q.Name), units.Count(n, "message"))
		}
	}
	s.reader.FindRestores(oldest, min(s.reader.Topology.Restored(), last.LSN)) // for their due times
	for _, q := range queues {
		for lsn := range found.queues[q.ID].LSNs() {
			found.all.Add(uint64(lsn))
			s.reader.Restores.Add(q.ID, q.Name, segment.Restored{LSN: lsn}) // however it came there
		}
	}
	return found, nil
}

// selectedQueues finds the selected queues in a topology.
func (s *logSource) selectedQueues(t *history.Topology, last history.Moment) (queues []*history.Queue, err error) {
	hosts := s.selected.VHosts
	if len(hosts) == 0 {
		hosts = []string{""} // the only one that has such a queue
	}
	for _, name := range s.selected.Queues {
		for _, host := range hosts {
			q, err := s.reader.FindQueue(t, name, host, last)
			if err != nil {
				return nil, err
			}
			queues = append(queues, q)
		}
	}
	return queues, nil
}

// emit passes the current record to fn as a message. It names the queues that held it, or all that have received it if held is nil.
func (s *logSource) emit(fn func(*archive.Message) error, original segment.LSN, held *heldMessages) error {
	r := history.MaskBody(s.reader.Record())
	publish, err := r.Publish()
	if err != nil {
		s.reader.Fault(err)
		return nil
	}
	exchange, key, err := publish.Names()
	if err != nil {
		s.reader.Fault(err)
		return nil
	}
	m := archive.Message{
		LSN: r.LSN(), Time: s.reader.Time, Flags: r.Flags(), Exchange: string(exchange), Key: string(key),
		Header: publish.Header, Body: publish.Body, Following: s.reader.Following(), Original: original,
	}
	m.Lag = max(m.Time.Sub(time.UnixMilli(r.Time())), 0).Truncate(time.Millisecond)
	s.identify(&m, &publish, held == nil)
	m.VHost, _ = s.reader.VHostName(r.VHost())
	s.host = m.VHost
	s.reader.Former.Count(r, m.VHost)
	for _, q := range s.reader.Restored {
		if due := q.Due[m.LSN]; due > publish.Due() {
			m.Due = time.UnixMilli(due)
		}
	}
	for _, id := range s.reader.Queues {
		if q := s.reader.Topology.Queue(id); q != nil && q.Keeps == "" { // an exchange's own queue has no name
			s.addQueue(&m, id, q.Name, publish.Due(), held)
		}
	}
	for _, q := range s.reader.Restored {
		if !slices.Contains(m.Queues, q.Name) { // an undone deletion gives the name to a new queue
			s.addQueue(&m, q.ID, q.Name, max(publish.Due(), q.Due[m.LSN]), held)
		}
	}
	if len(m.Queues) == 0 && publish.Due() != 0 {
		m.Ready = time.UnixMilli(publish.Due())
	}
	return fn(&m)
}

// addQueue adds a queue that has received a message, unless the selection is about the contents or outcomes of others.
// due is the message's due time there.
func (s *logSource) addQueue(m *archive.Message, id segment.QueueID, name string, due int64, held *heldMessages) {
	if held != nil && (held.queues[id] == nil || !held.queues[id].Contains(m.LSN) && !slices.Contains(s.reader.InCold, id)) {
		return
	}
	if s.filter.TestsOutcomes() && !slices.ContainsFunc(s.filter.Outcomes(), func(o outcome.Outcome) bool { return o.QueueName() == name }) {
		return
	}
	if m.Queues = append(m.Queues, name); s.queues != nil {
		s.queues[name] = true
	}
	s.schedule(m, id, name, due, held)
}

// finish reports the log's faults and closes it.
func (s *logSource) finish() error {
	if s.reader == nil {
		return nil
	}
	defer s.reader.Close()
	if s.filter == nil {
		return nil
	}
	_ = s.job.ReportFilter(s.filter) // each has returned it
	if missed := s.reader.Missed(); missed > 0 {
		s.job.Warn(logquery.Skipped, "%s skipped: removed by the broker in the meantime", units.Count(missed, "record"))
		return cmp.Or(s.reader.Finish(), command.ErrFaults)
	}
	if s.filter.Untold().Messages > 0 && !s.countsUntold { // they may belong to the selection
		return cmp.Or(s.reader.Finish(), command.ErrFaults)
	}
	return s.reader.Finish()
}
