package transfer

import (
	"bytes"
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/message"
	"github.com/millrace-mq/millrace/internal/units"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/selection"
)

// logSource reads messages from a data folder's log: all that were published, or the contents of queues.
type logSource struct {
	command   *cobra.Command
	data      string
	selected  selection.Selection
	held      bool             // select the contents of queues
	at        string           // --at; empty for now
	position  logscan.Position // at, parsed
	now       time.Time
	exhausted bool // an earlier run has sent all messages
	checked   bool // the selected names exist

	found    *heldMessages         // for the next call of each; nil if that must open the log
	declared []archive.Declaration // the queues that held them
	host     string                // of the last message
	queues   map[string]bool       // collects the queues of the messages, unless it is nil

	current *history.Topology // at the end of the log, once it has been opened
	former  logscan.FormerHosts

	reader        *logscan.Reader
	filter        *selection.Filter
	progressLabel string // empty for no progress bar
}

// heldFlags gives a command the flags that select the contents of queues.
func heldFlags(c *cobra.Command, s *logSource) {
	c.Flags().BoolVar(&s.held, "held", false, "select only the messages that are in --queue now, or were at the time of --at")
	c.Flags().StringVar(&s.at, "at", "", "select the messages that were in --queue at this `time` or record number; implies --held")
}

// check validates the flags.
func (s *logSource) check() error {
	s.held = s.held || s.at != ""
	if s.held && len(s.selected.Queues) == 0 {
		return command.Usagef("--held and --at need --queue")
	}
	if _, err := s.selected.Compile(s.now, (*logscan.Reader)(nil)); err != nil {
		return command.Usage(err)
	}
	return s.asOf(s.now)
}

// asOf sets the time from which relative times count.
func (s *logSource) asOf(now time.Time) (err error) {
	s.now = now
	s.position, err = logscan.ParsePosition(s.at, now)
	return err
}

// String returns the data folder's path.
func (s *logSource) String() string {
	path, err := filepath.Abs(s.data)
	if err != nil {
		return s.data
	}
	return path
}

func (s *logSource) skip(to segment.LSN, messages uint64) {
	s.selected, s.exhausted = remaining(s.selected, to, messages)
}

// open opens the log and checks the selected names. With --held, it also finds the queues' contents.
func (s *logSource) open() (err error) {
	if s.reader != nil {
		s.reader.Close()
	}
	if s.reader, err = logscan.Open(s.command, s.data); err != nil {
		return err
	}
	if s.filter, err = s.reader.Filter(&s.selected, s.now); err != nil {
		return err
	}
	names := s.selected
	if s.held { // contents checks them as of the position
		names.Queues = nil
	}
	if !s.checked {
		s.reader.GoToEnd()
		s.current, s.former = s.reader.Topology, logscan.AllFormerHosts(s.reader.Topology, s.reader.LastRead())
		if err := s.reader.CheckNamesFromEnd(&names); err != nil {
			return err
		}
		s.checked = true
	}
	s.reader.Former = s.former.WithoutCounts()
	if s.held {
		s.found, err = s.contents()
	}
	return err
}

func (s *logSource) heldQueues() ([]archive.Declaration, error) {
	err := s.open()
	return s.declared, err
}

func (s *logSource) each(ctx context.Context, fn func(*archive.Message) error) error {
	if s.exhausted {
		return nil
	}
	if s.found == nil {
		if err := s.open(); err != nil {
			return err
		}
	}
	if s.held {
		found := s.found
		s.found = nil
		return s.eachHeld(ctx, found, fn)
	}
	from := s.filter.Start(s.reader.Log.Find)
	if s.progressLabel != "" {
		s.reader.ShowProgress(s.progressLabel, from)
	}
	s.reader.Begin(from)
	for !s.filter.Done() && s.reader.Next() && !s.filter.Past(s.reader.LSN(), s.reader.Time) {
		if s.reader.Record().Kind() != segment.KindPublish || s.reader.IsInternal() || !s.filter.Match(s.reader.Record(), s.reader.Time, s.reader.Queues) {
			continue
		}
		if err := s.emit(fn, nil); err != nil {
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err())
}

// eachHeld is each for the contents of queues.
func (s *logSource) eachHeld(ctx context.Context, found *heldMessages, fn func(*archive.Message) error) error {
	all := found.all
	if all.IsEmpty() {
		return nil
	}
	if s.progressLabel != "" {
		s.reader.ShowProgress(s.progressLabel, segment.LSN(all.Minimum()))
	}
	s.reader.Begin(segment.LSN(all.Minimum()))
	s.reader.OnlyHeld = true
	last := segment.LSN(all.Maximum())
	for !s.filter.Done() && s.reader.Next() && s.reader.LSN() <= last {
		lsn := s.reader.LSN()
		if !all.Contains(uint64(lsn)) || !s.filter.Match(s.reader.Record(), s.reader.Time, s.reader.Queues) {
			continue
		}
		if err := s.emit(fn, found); err != nil {
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err())
}

// heldMessages are the contents of queues at a position, by queue and together.
type heldMessages struct {
	queues map[segment.QueueID]*history.Held
	all    *roaring64.Bitmap
	last   segment.LSN // the record as of which they were held

	released map[segment.QueueID]*roaring64.Bitmap // nil until isReleased needs it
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
	s.declared = nil
	found := &heldMessages{queues: map[segment.QueueID]*history.Held{}, all: roaring64.New(), last: last.LSN}
	for _, q := range queues {
		s.declared = append(s.declared, declarationOf(s.reader.Topology, q))
		found.queues[q.ID] = contents.Queue(q.ID)
		for lsn := range found.queues[q.ID].LSNs() {
			found.all.Add(uint64(lsn))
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

// emit passes the current record to fn as a message. It names the queues that held it, or all its queues if held is nil.
func (s *logSource) emit(fn func(*archive.Message) error, held *heldMessages) error {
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
		Header: publish.Header, Body: publish.Body,
	}
	if m.Flags&(segment.FlagMoved|segment.FlagForwarded) != 0 && held == nil { // in a queue's contents, each copy counts
		link, _ := publish.Link()
		m.Original = link.Original
	}
	m.VHost, _ = s.reader.VHostName(r.VHost())
	s.host = m.VHost
	s.reader.Former.Count(r, m.VHost)
	for _, id := range s.reader.Queues {
		if held != nil && (held.queues[id] == nil || !held.queues[id].Contains(m.LSN)) {
			continue
		}
		if q := s.reader.Topology.Queue(id); q != nil && q.Keeps == "" { // an exchange's own queue has no name
			if m.Queues = append(m.Queues, q.Name); s.queues != nil {
				s.queues[q.Name] = true
			}
			if s.isReleased(&m, publish.Due(), id, held) {
				m.Released = append(m.Released, q.Name)
			}
		}
	}
	return fn(&m)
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
	_ = logscan.ReportFilter(s.command, s.filter) // each has returned it
	if missed := s.reader.Missed(); missed > 0 {
		display.Warn(s.command, "%s skipped: removed by the broker in the meantime", units.Count(missed, "record"))
	}
	return s.reader.Finish()
}

// isReleased reports whether a message does not wait in a queue, although its headers may say so. due is that of its record. held is nil
// if messages are wanted as they were published.
func (s *logSource) isReleased(m *archive.Message, due int64, queue segment.QueueID, held *heldMessages) bool {
	if due == 0 {
		return m.Flags&(segment.FlagMoved|segment.FlagDeadLettered) != 0 && bytes.Contains(m.Header, []byte(message.HeaderDeliveryTime))
	}
	if held == nil || due <= s.now.UnixMilli() {
		return false
	}
	if held.released == nil {
		held.findReleases(s.reader, m.LSN)
	}
	return held.released[queue].Contains(uint64(m.LSN))
}

// findReleases reads the log from the first scheduled message on. A retry counts as a release, whose record compaction may have dropped.
func (h *heldMessages) findReleases(reader *logscan.Reader, from segment.LSN) {
	h.released = make(map[segment.QueueID]*roaring64.Bitmap)
	for id := range h.queues {
		h.released[id] = roaring64.New()
	}
	cursor := reader.Log.Cursor(from)
	defer cursor.Close()
	for reader.Interrupted() == nil && cursor.Next() && cursor.LSN() <= h.last {
		r := cursor.Record()
		if r.Kind() != segment.KindSettle {
			continue
		}
		s, err := r.Settle()
		if err != nil || s.Reason != segment.SettleWait || h.released[s.Queue] == nil {
			continue
		}
		for at := range s.Ranges() {
			if history.WaitOf(r, &s).What == history.Scheduled {
				h.released[s.Queue].RemoveRange(uint64(at.From), uint64(at.To)+1)
			} else {
				h.released[s.Queue].AddRange(uint64(at.From), uint64(at.To)+1)
			}
		}
	}
}
