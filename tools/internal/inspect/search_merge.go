package inspect

import (
	"cmp"
	"errors"
	"iter"
	"slices"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// errEnough stops the reading of one log.
var errEnough = errors.New("enough rows were found")

// groupSearch is a search in progress.
type groupSearch struct {
	group   int
	pull    func() (logquery.Frame, bool)
	stop    func()
	head    logquery.Frame // a message or progress that has not been printed
	running bool           // head is valid
	ended   bool           // the search has reported its end
	totals  logquery.Searched
	err     error
}

func startSearch(logs *logscan.Logs, group int) *groupSearch {
	g := &groupSearch{group: group, totals: logquery.Searched{Kind: "end"}}
	g.pull, g.stop = iter.Pull(func(yield func(logquery.Frame) bool) {
		g.err = logs.Rows(searchLog, group, func(f logquery.Frame) error {
			if (f.Hit != nil || f.Progress != nil || f.Searched != nil) && !yield(f) {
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
	case g.head.Hit != nil:
		g.totals.Next = g.head.Hit.LSN
	case g.head.Progress != nil:
		g.totals.Searched, g.totals.Next = g.head.Progress.Searched, g.head.Progress.Next
	case g.head.Searched != nil:
		g.totals, g.running, g.ended = *g.head.Searched, false, true
	}
}

// time returns a time that no later message of the search exceeds.
func (g *groupSearch) time() string {
	if g.head.Hit != nil {
		return g.head.Hit.Time
	}
	return g.head.Progress.Time
}

// mergeSearches prints the newest messages of all logs. It always advances the search that has gone back least, so
// no log is read further than the results need. A failure in one group does not hide the others.
//
// The API's admin.mergedSearch cannot work this way: a paused search would keep other users from their turn.
func mergeSearches(logs *logscan.Logs) error {
	if logs.Output.Progress && !logs.Output.JSON {
		return command.Usagef("--progress needs --json; a terminal always shows progress")
	}
	out, limit := &searchOutput{logs: logs}, logs.Limit
	defer out.closeBar()
	var all []*groupSearch
	for _, group := range logs.Groups {
		g := startSearch(logs, group)
		defer g.stop()
		if all = append(all, g); command.IsUsage(g.err) {
			return g.err
		}
	}
	for limit == 0 || out.found < limit {
		var newest *groupSearch
		for _, g := range all {
			if g.running && (newest == nil || g.time() > newest.time()) {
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
		for logs.Output.Progress && newest.head.Hit != nil && newest.head.Hit.More {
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
	if err := logs.Ctx.Err(); err != nil {
		return err
	}
	failure := out.end(slices.DeleteFunc(slices.Clone(all), func(g *groupSearch) bool { return g.err != nil }))
	for _, g := range all {
		if g.ended {
			g.pull() // lets the search warn of damage
		}
		if g.err != nil && g.err != command.ErrFaults && logs.Labelled {
			logs.Warn(logquery.Skipped, "group %d: %s", g.group, command.Line(g.err))
			g.err = command.ErrFaults
		}
		failure = cmp.Or(failure, g.err)
	}
	return failure
}
