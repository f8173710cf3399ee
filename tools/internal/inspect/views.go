package inspect

import (
	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
)

// view answers one kind of query.
type view struct {
	read  logscan.View
	merge func(*logscan.Logs) error // prints the rows that read sends for all groups; nil if read prints
}

func viewOf(q *logquery.Query) view {
	if q.IsTimeline() {
		return view{readTimeline, mergeTimelines}
	}
	return map[logquery.View]view{
		logquery.Search:   {searchLog, mergeSearches},
		logquery.Audit:    {readAudit, mergeAudits},
		logquery.Cat:      {read: cat},
		logquery.Tail:     {read: tail},
		logquery.Stat:     {read: stat},
		logquery.Outcomes: {read: listOutcomes},
		logquery.Explain:  {read: explain},
		logquery.Queue:    {read: showQueue},
		logquery.Bindings: {read: showBindings},
		logquery.Files:    {read: list},
		logquery.Erasable: {read: findErasable},
	}[q.View]
}

// Answer answers the query of a broker's caller from its one log.
func Answer(l *logscan.Logs) error {
	v := viewOf(l.Query)
	if v.read == nil {
		return command.Usagef("the view %q is unknown", l.View)
	}
	if v.merge != nil && !l.Output.Rows {
		return v.merge(l)
	}
	return l.Answer(v.read)
}

// asks gives a command the flags of a view, and has it print the answer of the logs that they select.
func asks(c *cobra.Command, kind logquery.View) *logquery.Query {
	q := logscan.QueryFlags(c, kind)
	if c.Flag("output") != nil {
		command.Choices(c, "output", "human\treadable text", "json\tone object per line", "raw\tmessage bodies only", "hex\thex dump of bodies")
	}
	logscan.GroupFlag(c)
	command.OnlyLooks(c)
	c.RunE = func(c *cobra.Command, args []string) error {
		if err := q.SetArguments(args); err != nil {
			return command.Usage(err)
		}
		broker, err := logscan.Broker(c)
		if err != nil {
			return err
		}
		logs, err := logscan.Locate(c, q, broker)
		switch v := viewOf(q); {
		case err != nil:
			return err
		case v.merge != nil:
			return display.IgnoreClosedPipe(v.merge(logs))
		case kind == logquery.Tail && q.Follow && broker != nil:
			return logs.FollowRemote()
		default:
			return logs.Print(v.read)
		}
	}
	return q
}
