package transfer

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"slices"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/groupdir"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/archive"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// TrafficSink receives the contents of a data folder or an archive.
type TrafficSink interface {
	// Message takes the next message of a log, which is valid only during the call. The logs of groups follow one another.
	Message(*archive.Message) error
	// Topology takes a log's topology at the end of the selection, after its messages.
	Topology(*history.Topology)
	// Declared takes the queues that an archive describes, after its messages.
	Declared([]archive.Declaration)
}

// ReadTraffic reads the selected messages of a data folder or an archive, once. Any damage is an error.
func ReadTraffic(c *cobra.Command, path string, selected logquery.Selection, sink TrafficSink) error {
	if info, err := os.Stat(path); err != nil || !info.IsDir() { // opening it reports the error
		return readArchiveTraffic(c, path, selected, sink)
	}
	if !logscan.HasLog(path) {
		return fmt.Errorf("%s is not a data folder: it has no log", path)
	}
	groups, err := trafficGroups(c, path, selected.VHosts)
	if err != nil {
		return err
	}
	now := time.Now()
	if err := skipPartialHistory(c, path, groups, &selected, sink); err != nil {
		return err
	}
	for _, group := range groups {
		s := &logSource{job: logscan.JobOf(c, nil, groupdir.Path(path, group)), selected: selected, now: now, progressLabel: "read"}
		if err := s.check(); err != nil {
			return err
		}
		err := cmp.Or(s.each(c.Context(), sink.Message), s.finish())
		if errors.Is(err, command.ErrFaults) {
			return fmt.Errorf("%s is damaged; see 'millrace log verify'", path)
		}
		if err != nil {
			return err
		}
		sink.Topology(s.reader.Topology)
	}
	return nil
}

// skipPartialHistory starts a selection where the complete history of all groups begins, unless the user has chosen a start. Before that,
// a log has only the messages that still wait in queues, which say nothing about the traffic's rate.
func skipPartialHistory(c *cobra.Command, path string, groups []int, selected *logquery.Selection, sink TrafficSink) error {
	var gap *api.HistoryGap
	for _, group := range groups {
		reader, err := logscan.Open(logscan.JobOf(c, nil, groupdir.Path(path, group)))
		if err != nil {
			return err
		}
		filter, err := reader.Filter(selected)
		if err == nil {
			gap = gap.Later(reader.Gap(filter, selected))
		}
		reader.Close()
		if err != nil {
			return err
		}
	}
	if gap == nil {
		return nil
	}
	note := "the recording begins before the complete history, so its rate is too low; that history begins at " + gap.Since
	if selected.From == "" && selected.Since == "" {
		note = "messages before " + gap.Since + " are left out, since the folder has only some of them; --from 1 includes them"
		if selected.From = gap.Since; len(groups) == 1 {
			selected.From = strconv.FormatUint(gap.From, 10)
		}
	}
	if noted, ok := sink.(interface{ Note(string) }); ok { // TrafficSink is released without this method
		noted.Note(note)
	}
	return nil
}

// trafficGroups returns the groups of a folder that may have messages of the virtual hosts.
func trafficGroups(c *cobra.Command, data string, hosts []string) ([]int, error) {
	groups, err := logscan.ReadGroups(c, data)
	if err != nil {
		return nil, err
	}
	if len(hosts) == 1 && groups.OfHost[hosts[0]] != nil {
		other := func(n int) bool { return !slices.Contains(groups.OfHost[hosts[0]], n) }
		groups.Present, groups.Missing = slices.DeleteFunc(groups.Present, other), slices.DeleteFunc(groups.Missing, other)
	}
	groups.WarnMissing(c)
	return groups.Present, nil
}

func readArchiveTraffic(c *cobra.Command, path string, selected logquery.Selection, sink TrafficSink) (err error) {
	s := &archiveSource{command: c, path: path, selected: selected, now: time.Now(), filtered: true}
	if s.input, err = openInput(c, path); err != nil {
		return err
	}
	defer s.input.close()
	if s.reader, err = archive.NewReader(s.input.fromStart()); err != nil {
		return fmt.Errorf("%s: %w", path, err)
	}
	s.head, s.part = s.reader.Head(), 1
	err = s.eachSelected(c.Context(), sink.Message)
	if damage, ok := errors.AsType[*archive.Damage](err); ok { // without the advice to use --skip-damaged
		return fmt.Errorf("%s: %w", path, damage)
	}
	sink.Declared(s.head.Declared)
	return err
}
