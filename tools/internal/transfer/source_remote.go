package transfer

import (
	"cmp"
	"context"
	"encoding/json"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/remote"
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

// answerExport is the export that a broker runs for a remote caller.
func answerExport(c *cobra.Command, caller *remote.Caller, s *logSource) error {
	s.queues = make(map[string]bool)
	if _, err := writeArchive(c.Context(), c.OutOrStdout(), s.head(caller.URL), s); err != nil {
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
	return cmp.Or(caller.Return(facts), s.finish())
}

// remoteSource reads messages from the logs of a remote broker, one group after the other. Each leader exports an archive.
type remoteSource struct {
	flags *logSource // has the selection, and is never opened
	logs  *logscan.Logs

	stream *remote.Stream // nil between two groups
	reader *archive.Reader
	facts  exportFacts
	gap    *api.HistoryGap // of all groups

	undecoded api.Undecoded
	faults    error
}

func newRemoteSource(flags *logSource, broker *remote.Broker) (*remoteSource, error) {
	logs, err := logscan.Locate(flags.command, broker, nil)
	return &remoteSource{flags: flags, logs: logs}, err
}

// String returns the broker's URL.
func (s *remoteSource) String() string { return s.logs.Broker.String() }

// open starts a group's export, unless heldQueues has done so. A limit of 0 is none.
func (s *remoteSource) open(group int, limit uint64) (err error) {
	if s.stream != nil {
		return nil
	}
	call := remote.NewCall(s.flags.command, "export", nil)
	call.Now = s.flags.now
	for flag, value := range map[string]string{"to": s.flags.selected.To, "at": s.flags.at} { // resume may have set these
		if value != "" {
			call.Flags.Set(flag, value)
		}
	}
	call.Flags.Set("limit", strconv.FormatUint(limit, 10))
	if s.stream, err = s.logs.Broker.Open(s.flags.command, group, call); err != nil {
		return err
	}
	if s.reader, err = archive.NewReader(s.stream); err != nil {
		return cmp.Or(s.stream.Err(), err)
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
		if found && messages > 0 && s.flags.command.Name() == "replay" { // its pace and progress follow one log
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
			return 0, cmp.Or(s.stream.Err(), err)
		}
		if err := fn(m); err != nil {
			return 0, err
		}
		messages++
	}
	switch err := s.stream.Err(); {
	case err == command.ErrFaults:
		s.faults = err
	case err != nil:
		return 0, err
	}
	var facts exportFacts
	err := json.Unmarshal(s.stream.Result, &facts)
	s.gap = s.gap.Later(facts.Gap)
	s.undecoded.Add(facts.Undecoded)
	if messages > 0 { // a replay takes its messages, and so its facts, from one virtual host
		s.facts = facts
	}
	return messages, err
}

func (s *remoteSource) close() {
	if s.stream != nil {
		s.stream.Close()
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
