package inspect

import (
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
)

// SearchCommand is 'millrace log search'.
func SearchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "search [TEXT…]",
		Short: "find messages by id, correlation id, header value or body text",
		Long: `Find messages by message id, correlation id, header value, routing key or body text. The search covers all history,
including consumed messages, shows the newest first, and says where each one matched.

A message must contain every word, in upper or lower case. For an exact phrase, put double quotes inside the shell's
quotes. Numbers match whole: 4711 finds order-4711 but not 14711. Compressed bodies, nested headers and MQTT 5
properties are searched too. The filters of log cat narrow the search. With --selector, --publisher, --acked-by or
--rejected-by, TEXT is optional.`,
		Example: `
  millrace log search 4711 --url http://ann:secret@broker:15672
  millrace log search --selector "body.customer.country = 'DE'" --data /var/lib/millrace
  millrace log search '"payment declined"' --data /var/lib/millrace --queue billing --since 2d
  millrace log search order 4711 --data /var/lib/millrace --json | jq 'select(.kind == "publish") | .lsn'`,
		Args:              command.Args("[TEXT…]"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	logscan.SourceFlags(c)
	asks(c, logquery.Search)
	return c
}

// searchLog sends the hits of one log, newest first, with its progress and its totals.
func searchLog(j *logscan.Job) (err error) {
	hasCondition := j.Selector+j.Where+j.Body+j.BodyLike+j.Publisher != "" || j.NamesConsumers() // it can take the place of a text
	if j.Text == "" && !hasCondition {
		return command.Usagef("TEXT is missing; give the text to find, or --selector")
	}
	s := &searcher{limit: j.Limit, emit: j.Emit}
	if s.log, err = logscan.Open(j); err != nil {
		return err
	}
	defer s.log.Close()
	options := search.Options{Partial: j.Partial, SkipBlindCopies: s.log.Restricted()}
	if options.Formats, err = j.Decoding.Load(); err != nil {
		return command.Usage(err)
	}
	s.term = search.Any(options)
	if j.Text != "" {
		if s.term, err = search.Compile(j.Text, options); err != nil {
			return command.Usage(err)
		}
	}
	selected := j.Selection
	selected.Limit = 0 // the filter would count from the oldest message of a file
	scan, err := s.log.Select(&selected)
	if err != nil {
		return err
	}
	if s.filter = scan.Filter; j.Publisher != "" {
		s.next, s.reached = s.log.Log.Last(), time.Now()
		if s.published, _, err = s.log.PublishedBy(j.Publisher, scan.Start(), s.report); err != nil {
			return err
		}
	}
	if err := s.run(); err != nil {
		return err
	}
	if err := j.ReportFilter(s.filter); err != nil {
		return err
	}
	end := &logquery.Searched{Kind: "end", Found: s.found, Searched: s.searched, Next: uint64(s.next)}
	end.Gap, end.Undecoded = s.log.Gap(s.filter, &selected), s.filter.Undecoded()
	end.Unknown = s.filter.Untold().Messages
	if err := j.Emit(logquery.Frame{Searched: end}); err != nil {
		return err
	}
	return s.log.End()
}
