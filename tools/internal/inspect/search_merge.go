package inspect

import (
	"cmp"
	"encoding/json"
	"errors"
	"iter"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/remote"
)

// searchEvent is what the search of one log reports. One field is set.
type searchEvent struct {
	message  *searchLine
	progress *searchProgress
	end      *searchEnd
}

// time returns a time that no later message of the same search exceeds.
func (e searchEvent) time() time.Time {
	if e.message != nil {
		return e.message.Time.Time
	}
	return e.progress.Time.Time
}

// errEnough stops the search of one log.
var errEnough = errors.New("enough messages were found")

// logSearch searches the log of a group, until emit fails.
type logSearch func(group int, emit func(searchEvent) error) error

// groupSearch is a search in progress.
type groupSearch struct {
	group   int
	pull    func() (searchEvent, bool)
	stop    func()
	head    searchEvent // a message or progress that has not been printed
	running bool        // head is valid
	ended   bool        // the search has reported its end
	totals  searchEnd
	err     error
}

func startSearch(group int, run logSearch) *groupSearch {
	g := &groupSearch{group: group, totals: searchEnd{Kind: "end"}}
	g.pull, g.stop = iter.Pull(func(yield func(searchEvent) bool) {
		g.err = run(group, func(e searchEvent) error {
			if !yield(e) {
				return errEnough
			}
			return nil
		})
	})
	g.advance()
	return g
}

func (g *groupSearch) advance() {
	switch g.head, g.running = g.pull(); {
	case g.head.message != nil:
		g.totals.Next = g.head.message.LSN
	case g.head.progress != nil:
		g.totals.Searched, g.totals.Next = g.head.progress.Searched, g.head.progress.Next
	case g.head.end != nil:
		g.totals, g.running, g.ended = *g.head.end, false, true
	}
}

// mergeSearches prints the newest messages of all logs; a limit of 0 is none. It always advances the search that has gone back least, so
// no log is read further than the results need. A failure in one group does not hide the others.
//
// The API's admin.mergedSearch cannot work this way: a paused search would keep other users from their turn.
func mergeSearches(out *searchOutput, limit uint64, run logSearch) error {
	defer out.closeBar()
	var all []*groupSearch
	for _, group := range out.logs.Groups {
		g := startSearch(group, run)
		defer g.stop()
		if all = append(all, g); command.IsUsage(g.err) {
			return g.err
		}
	}
	for limit == 0 || out.found < limit {
		var newest *groupSearch
		for _, g := range all {
			if g.running && (newest == nil || g.head.time().After(newest.head.time())) {
				newest = g
			}
		}
		if newest == nil {
			break
		}
		if err := out.event(newest); err != nil {
			return err
		}
		// The next page begins before this record, so a caller that pages gets all of the record's matches.
		for out.flags.progress && newest.head.message != nil && newest.head.message.More {
			newest.advance()
			if !newest.running {
				break
			}
			if err := out.event(newest); err != nil {
				return err
			}
		}
		newest.advance()
	}
	if err := out.command.Context().Err(); err != nil {
		return err
	}
	failure := out.end(slices.DeleteFunc(slices.Clone(all), func(g *groupSearch) bool { return g.err != nil }))
	for _, g := range all {
		if g.ended {
			g.pull() // lets the search warn of damage
		}
		if g.err != nil && g.err != command.ErrFaults && out.logs.Labelled {
			display.Warn(out.command, "group %d: %s", g.group, command.Line(g.err))
			g.err = command.ErrFaults
		}
		failure = cmp.Or(failure, g.err)
	}
	return failure
}

// searchAtBroker returns a search that the leader of each group runs.
func searchAtBroker(c *cobra.Command, broker *remote.Broker, words []string) logSearch {
	call := remote.NewCall(c, "search", words)
	call.Flags.Set("json", "true")
	call.Flags.Set("progress", "true")
	return func(group int, emit func(searchEvent) error) error {
		stream, err := broker.Open(c, group, call)
		if err != nil {
			return err
		}
		defer stream.Close()
		for lines := json.NewDecoder(stream); err == nil && lines.More(); {
			var e searchEvent
			if e, err = readSearchEvent(lines); err == nil {
				err = emit(e)
			}
		}
		return cmp.Or(stream.Err(), err)
	}
}

func readSearchEvent(lines *json.Decoder) (e searchEvent, err error) {
	var line struct {
		searchLine
		Percent         int64
		Found, Searched uint64
		Next            segment.LSN
		Gap             *api.HistoryGap `json:"history_gap,omitempty"`
		Undecoded       api.Undecoded
	}
	switch err = lines.Decode(&line); line.Kind {
	case "progress":
		e.progress = &searchProgress{Kind: line.Kind, Percent: line.Percent, Searched: line.Searched, Next: line.Next, Time: line.Time}
	case "end":
		e.end = &searchEnd{Kind: line.Kind, Found: line.Found, Searched: line.Searched, Next: line.Next, Gap: line.Gap, Undecoded: line.Undecoded}
	default:
		e.message = &line.searchLine
	}
	return e, err
}
