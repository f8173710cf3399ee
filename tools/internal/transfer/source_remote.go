package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"sync"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/republish"
)

// exportFacts is what a replay needs from a remote log besides the archive.
type exportFacts struct {
	Declared   []archive.Declaration // the queues of the messages
	Unbound    []republish.Unbound
	HeldAt     segment.LSN // the record as of which the queues held the messages; 0 without --held
	FormerHost string      // why the messages must not go to the virtual host that now has their host's name
	Gap        *api.HistoryGap
	Undecoded  api.Undecoded `json:",omitzero"`
}

// Export answers a remote caller with an archive, which a program of this version writes. For a replay that follows the log, see writeLive.
func Export(j *logscan.Job, version string) error {
	s := newLogSource(j)
	if err := s.check(); err != nil {
		return err
	}
	if j.Follow {
		return cmp.Or(writeLive(j.Ctx, j.Out, s), s.finish())
	}
	s.queues = make(map[string]bool)
	if _, err := writeArchive(j.Ctx, j.Out, s.head(version, j.Output.URL, ""), s); err != nil {
		_ = s.finish() // err says more
		return err
	}
	facts := exportFacts{Declared: s.declared, Unbound: s.unbound(), HeldAt: s.heldAt(), Gap: s.gap, Undecoded: undecodedOf(s)}
	for name := range s.queues {
		if d, ok := s.declaration(name); ok && !s.held {
			facts.Declared = append(facts.Declared, d)
		}
	}
	if err := s.reader.Former.Refuse(s.host); err != nil {
		facts.FormerHost = err.Error()
	}
	encoded, err := json.Marshal(facts)
	return cmp.Or(err, j.Emit(logquery.Frame{Exported: encoded}), s.finish())
}

// remoteSource reads messages from the logs of a remote broker, one group after the other. Each leader exports an archive.
type remoteSource struct {
	flags *logSource // has the selection, and is never opened
	logs  *logscan.Logs

	stream *remoteExport // nil between two groups
	reader *archive.Reader
	facts  exportFacts
	gap    *api.HistoryGap // of all groups

	undecoded api.Undecoded
	faults    error
}

// remoteExport is the archive of one group, as it arrives.
type remoteExport struct {
	*io.PipeReader
	stop    context.CancelFunc
	running sync.WaitGroup
	facts   json.RawMessage
	err     error
}

func startExport(logs logscan.Logs, q logquery.Query, group int) *remoteExport {
	in, out := io.Pipe()
	e, job := &remoteExport{PipeReader: in}, *logs.Job
	job.Ctx, e.stop = context.WithCancel(job.Ctx)
	logs.Job = &job
	e.running.Go(func() {
		e.err = logs.Run(nil, q, group, out, func(f logquery.Frame) error {
			if f.Exported != nil {
				e.facts = f.Exported
			}
			return nil
		})
		_ = out.Close() // it cannot fail
	})
	return e
}

// end reads the rest of the answer, and returns the query's error. It is for a reader that has reached the archive's end, or a fault.
func (e *remoteExport) end() error {
	_, _ = io.Copy(io.Discard, e) // a pipe's only error is the query's
	e.running.Wait()
	return e.err
}

func (e *remoteExport) close() {
	e.stop()
	_ = e.Close() // it cannot fail
	e.running.Wait()
}

// String returns the broker's URL.
func (s *remoteSource) String() string { return s.logs.Broker.String() }

// open starts a group's export, unless heldQueues has done so. A limit of 0 is none.
func (s *remoteSource) open(group int, limit uint64) (err error) {
	if s.stream != nil {
		return nil
	}
	q := *s.logs.Query
	q.To, q.At, q.Limit, s.logs.Now = s.flags.selected.To, s.flags.at, limit, s.flags.now // resume may have changed these
	s.stream = startExport(*s.logs, q, group)
	if s.reader, err = archive.NewReader(s.stream); err != nil {
		return cmp.Or(s.stream.end(), err)
	}
	return nil
}

func (s *remoteSource) heldQueues() ([]archive.Declaration, error) {
	if err := s.open(s.logs.Groups[0], s.flags.selected.Limit); err != nil {
		return nil, err
	}
	return s.reader.Head().Declared, nil
}

func (s *remoteSource) each(_ context.Context, fn func(*archive.Message) error) error {
	s.undecoded = api.Undecoded{}
	left, found := s.flags.selected.Limit, false
	for _, group := range s.logs.Groups {
		if left == 0 && s.flags.selected.Limit > 0 {
			break
		}
		if err := s.open(group, left); err != nil {
			return err
		}
		messages, err := s.read(fn)
		if err != nil {
			return err
		}
		if found && messages > 0 && s.flags.replays { // its pace and progress follow one log
			return command.Usagef("the messages are in several shards; replay one at a time, with --queue or --group")
		}
		left, found = left-min(left, messages), found || messages > 0
	}
	return nil
}

// read passes on the messages of the open export, and closes it.
func (s *remoteSource) read(fn func(*archive.Message) error) (messages uint64, _ error) {
	defer s.close()
	for m, err := s.reader.Next(); err != io.EOF; m, err = s.reader.Next() {
		if err != nil {
			return 0, cmp.Or(s.stream.end(), err)
		}
		if err := fn(m); err != nil {
			return 0, err
		}
		messages++
	}
	switch err := s.stream.end(); {
	case err == command.ErrFaults:
		s.faults = err
	case err != nil:
		return 0, err
	}
	var facts exportFacts
	err := json.Unmarshal(s.stream.facts, &facts)
	s.gap = s.gap.Later(facts.Gap)
	s.undecoded.Add(facts.Undecoded)
	if messages > 0 { // a replay takes its messages, and so its facts, from one virtual host
		s.facts = facts
	}
	return messages, err
}

func (s *remoteSource) follow(_ context.Context, from segment.LSN, fn func(*archive.Message) error) error {
	if len(s.logs.Groups) > 1 {
		return command.Usagef("--follow reads one group at a time; choose it with --vhost, --queue or --group")
	}
	q := *s.logs.Query
	if s.logs.Now = s.flags.now; from != 0 {
		q.Since, q.From = "", fmt.Sprint(from)
	}
	s.stream = startExport(*s.logs, q, s.logs.Groups[0])
	defer s.close()
	err := readLive(s.stream, fn)
	if err == errLiveEnded {
		return cmp.Or(s.stream.end(), err)
	}
	return err
}

func (s *remoteSource) close() {
	if s.stream != nil {
		s.stream.close()
		s.stream = nil
	}
}

func (s *remoteSource) declaration(queue string) (archive.Declaration, bool) {
	return findDeclaration(s.facts.Declared, queue)
}

func (s *remoteSource) unbound() []republish.Unbound { return s.facts.Unbound }

func (s *remoteSource) finish() error {
	s.close()
	return s.faults
}
