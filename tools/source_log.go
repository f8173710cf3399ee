package tools

import (
	"cmp"
	"context"
	"path/filepath"
	"time"

	"github.com/RoaringBitmap/roaring/v2/roaring64"
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection"
)

// logSource is the messages of a data folder's log: those that were published, or those that queues hold.
type logSource struct {
	command *cobra.Command
	data    string
	asked   selection.Selection
	held    bool   // what the queues that are asked for hold
	at      string // then: when; "" is now
	moment  moment // the same
	now     time.Time
	nothing bool // all has been dealt with
	checked bool // the names that are asked for are known

	found    *heldMessages         // that each is to give; nil: it is to look
	declared []archive.Declaration // the queues that held them
	host     string                // of the last message

	current *history.Topology // at the end of the log, once it has been opened
	former  formerHosts

	p      *past
	filter *selection.Filter
	shown  string // what a progress line says; "" is none
}

// heldFlags gives a command the flags that ask for what queues hold.
func heldFlags(c *cobra.Command, s *logSource) {
	c.Flags().BoolVar(&s.held, "held", false, "select only the messages that are in --queue now, or were at the time of --at")
	c.Flags().StringVar(&s.at, "at", "", "select the messages that were in --queue at this `time` or record number; implies --held")
}

// check looks at the flags.
func (s *logSource) check() error {
	s.held = s.held || s.at != ""
	if s.held && len(s.asked.Queues) == 0 {
		return command.Usagef("--held and --at need --queue")
	}
	if _, err := s.asked.Compile(s.now, (*past)(nil)); err != nil {
		return command.Usage(err)
	}
	return s.asOf(s.now)
}

// asOf says from when ages and times of today count.
func (s *logSource) asOf(now time.Time) (err error) {
	s.now = now
	s.moment, err = parseMoment(s.at, now)
	return err
}

// String is where the data folder is.
func (s *logSource) String() string {
	path, err := filepath.Abs(s.data)
	if err != nil {
		return s.data
	}
	return path
}

func (s *logSource) skip(to segment.LSN, messages uint64) {
	s.asked, s.nothing = remaining(s.asked, to, messages)
}

// open opens the log and looks whether it has what is asked for. Of queues that are to have held something it finds out what.
func (s *logSource) open() (err error) {
	if s.p != nil {
		s.p.close()
	}
	if s.p, err = openPast(s.command, s.data); err != nil {
		return err
	}
	if s.filter, err = s.p.filter(&s.asked, s.now); err != nil {
		return err
	}
	names := s.asked
	if s.held { // queues are looked for as of then
		names.Queues = nil
	}
	if !s.checked {
		s.p.goToEnd()
		s.current, s.former = s.p.topology, allFormerHosts(s.p.topology, s.p.lastRead())
		if err := s.p.checkNamesFromEnd(&names); err != nil {
			return err
		}
		s.checked = true
	}
	s.p.former = s.former.withoutCounts()
	if s.held {
		s.found, err = s.contents()
	}
	return err
}

func (s *logSource) each(ctx context.Context, fn func(*archive.Message) error) error {
	if s.nothing {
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
	from := s.filter.Start(s.p.reader.Find)
	if s.shown != "" {
		s.p.show(s.shown, from)
	}
	s.p.begin(from)
	for !s.filter.Done() && s.p.next() && !s.filter.Past(s.p.lsn(), s.p.when) {
		if s.p.record().Kind() != segment.KindPublish || s.p.isInternal() || !s.filter.Match(s.p.record(), s.p.when, s.p.queues) {
			continue
		}
		if err := s.give(fn, nil); err != nil {
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err())
}

// eachHeld reads what the queues hold.
func (s *logSource) eachHeld(ctx context.Context, found *heldMessages, fn func(*archive.Message) error) error {
	all := found.all
	if all.IsEmpty() {
		return nil
	}
	if s.shown != "" {
		s.p.show(s.shown, segment.LSN(all.Minimum()))
	}
	s.p.begin(segment.LSN(all.Minimum()))
	s.p.held = true
	last := segment.LSN(all.Maximum())
	for !s.filter.Done() && s.p.next() && s.p.lsn() <= last {
		lsn := s.p.lsn()
		if !all.Contains(uint64(lsn)) || !s.filter.Match(s.p.record(), s.p.when, s.p.queues) {
			continue
		}
		if err := s.give(fn, found); err != nil {
			return err
		}
	}
	return cmp.Or(s.filter.Err(), ctx.Err())
}

// heldMessages are what queues held at a moment, by queue and together.
type heldMessages struct {
	queues map[segment.QueueID]*history.Held
	all    *roaring64.Bitmap
	last   segment.LSN // the record as of which they were held

	released map[segment.QueueID]*roaring64.Bitmap // nil until isReleased needs it
}

// contents reads the log up to the moment, and returns what the queues that are asked for held.
func (s *logSource) contents() (*heldMessages, error) {
	contents, last, _, err := s.p.contentsOf(s.moment, s.chosen)
	if err != nil {
		return nil, err
	}
	queues, err := s.chosen(s.p.topology, last)
	if err != nil {
		return nil, err
	}
	s.declared = nil
	found := &heldMessages{queues: map[segment.QueueID]*history.Held{}, all: roaring64.New(), last: last.LSN}
	for _, q := range queues {
		s.declared = append(s.declared, declarationOf(s.p.topology, q))
		found.queues[q.ID] = contents.Queue(q.ID)
		for lsn := range found.queues[q.ID].LSNs() {
			found.all.Add(uint64(lsn))
		}
	}
	return found, nil
}

// chosen are the queues that are asked for.
func (s *logSource) chosen(t *history.Topology, last history.Moment) (queues []*history.Queue, err error) {
	hosts := s.asked.VHosts
	if len(hosts) == 0 {
		hosts = []string{""} // the only one that has such a queue
	}
	for _, name := range s.asked.Queues {
		for _, host := range hosts {
			q, err := findQueue(t, name, host, last)
			if err != nil {
				return nil, err
			}
			queues = append(queues, q)
		}
	}
	return queues, nil
}

// give makes a message of the present record. Of its queues it names those that held it, or all if held is nil.
func (s *logSource) give(fn func(*archive.Message) error, held *heldMessages) error {
	r := history.MaskBody(s.p.record())
	publish, err := r.Publish()
	if err != nil {
		s.p.fault(err)
		return nil
	}
	exchange, key, err := publish.Names()
	if err != nil {
		s.p.fault(err)
		return nil
	}
	m := archive.Message{
		LSN: r.LSN(), Time: s.p.when, Flags: r.Flags(), Exchange: string(exchange), Key: string(key),
		Header: publish.Header, Body: publish.Body,
	}
	if m.Flags&(segment.FlagMoved|segment.FlagForwarded) != 0 && held == nil { // in a queue's contents, each copy counts
		link, _ := publish.Link()
		m.Original = link.Original
	}
	m.VHost, _ = s.p.VHostName(r.VHost())
	s.host = m.VHost
	s.p.former.count(r, m.VHost)
	for _, id := range s.p.queues {
		if held != nil && (held.queues[id] == nil || !held.queues[id].Contains(m.LSN)) {
			continue
		}
		if q := s.p.topology.Queue(id); q != nil && q.Keeps == "" { // an exchange's own queue has no name
			m.Queues = append(m.Queues, q.Name)
			if s.isReleased(&m, publish.Due(), id, held) {
				m.Released = append(m.Released, q.Name)
			}
		}
	}
	return fn(&m)
}

// finish tells what was wrong with the log.
func (s *logSource) finish() error {
	if s.p == nil {
		return nil
	}
	defer s.p.close()
	if s.filter == nil {
		return nil
	}
	_ = tellFailed(s.command, s.filter) // each has returned it
	if missed := s.p.missed(); missed > 0 {
		tell(s.command, "%d records were skipped because the broker removed them in the meantime", missed)
	}
	return s.p.finish()
}
