package inspect

import (
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/display"
	"github.com/millrace-mq/millrace/tools/internal/logscan"
	"github.com/millrace-mq/millrace/tools/internal/search"
	"github.com/millrace-mq/millrace/tools/selection"
)

// defaultHits is how many messages a search shows unless --limit is given.
const defaultHits = 20

type searchFlags struct {
	partial, asJSON, progress bool
	publisher                 string
}

// SearchCommand is 'millrace log search'.
func SearchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "search [TEXT…]",
		Short: "find messages by id, correlation id, header value or body text",
		Long: `Find messages by message id, correlation id, header value, routing key or body text. The search covers all history,
including consumed messages, shows the newest first, and says where each one matched.

A message must contain every word, in upper or lower case. For an exact phrase, put double quotes inside the shell's
quotes. Numbers match whole: 4711 finds order-4711 but not 14711. Compressed bodies, nested headers and MQTT 5
properties are searched too. The filters of log cat narrow the search. With --selector or --publisher, TEXT is optional.`,
		Example: `
  millrace log search 4711 --url http://ann:secret@broker:15672
  millrace log search --selector "body.customer.country = 'DE'" --data /var/lib/millrace
  millrace log search '"payment declined"' --data /var/lib/millrace --queue billing --since 2d
  millrace log search order 4711 --data /var/lib/millrace --json | jq 'select(.kind == "publish") | .lsn'`,
		Args:              command.Args("[TEXT…]"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	logscan.SourceFlags(c)
	selected, f := logscan.SelectionFlags(c), searchFlags{}
	flags := c.Flags()
	flags.BoolVar(&f.partial, "partial", false, "also match inside longer numbers")
	flags.StringVar(&f.publisher, "publisher", "", "only messages published by the user, connection or address with this `name`")
	flags.BoolVar(&f.asJSON, "json", false, "print JSON, one object per line")
	flags.BoolVar(&f.progress, "progress", false, "with --json, also print progress lines")
	flags.Lookup("kind").Hidden = true
	limit := flags.Lookup("limit")
	selected.Limit, limit.DefValue, limit.Usage = defaultHits, strconv.Itoa(defaultHits), "stop after this `number` of messages; 0 shows all"
	logscan.GroupFlag(c)
	command.OnlyLooks(c)
	c.RunE = func(c *cobra.Command, words []string) error { return runSearch(c, words, *selected, f) }
	return c
}

func runSearch(c *cobra.Command, words []string, selected selection.Selection, f searchFlags) error {
	switch {
	case len(words) == 0 && !f.hasCondition(&selected):
		return command.Usagef("TEXT is missing; give the text to find, or --selector")
	case f.progress && !f.asJSON:
		return command.Usagef("--progress needs --json; a terminal always shows progress")
	}
	logs, err := locate(c)
	if err != nil {
		return err
	}
	run := func(group int, emit func(searchEvent) error) error {
		return searchFolder(c, logs.Folder(group), strings.Join(words, " "), selected, f, emit)
	}
	if logs.Broker != nil {
		run = searchAtBroker(c, logs.Broker, words)
	}
	return display.IgnoreClosedPipe(mergeSearches(&searchOutput{command: c, flags: f, logs: logs}, selected.Limit, run))
}

// hasCondition reports whether a selection can take the place of a search text.
func (f searchFlags) hasCondition(s *selection.Selection) bool {
	return s.Selector+s.Where+s.Body+s.BodyLike+f.publisher != ""
}

func searchFolder(c *cobra.Command, data, text string, selected selection.Selection, f searchFlags, emit func(searchEvent) error) (err error) {
	s := &searcher{limit: selected.Limit, emit: emit}
	if s.log, err = logscan.Open(c, data); err != nil {
		return err
	}
	defer s.log.Close()
	options := search.Options{Partial: f.partial, SkipBlindCopies: s.log.Restricted()}
	if options.Formats, err = selected.Decoding.Load(); err != nil {
		return command.Usage(err)
	}
	s.term = search.Any(options)
	if text != "" || !f.hasCondition(&selected) {
		if s.term, err = search.Compile(text, options); err != nil {
			return command.Usage(err)
		}
	}
	selected.Limit = 0 // the filter would count from the oldest message of a file
	if s.filter, err = s.log.Filter(&selected, time.Now()); err != nil {
		return err
	}
	if err := s.log.IncludeCold(logscan.ColdChoice{Selected: &selected, Filter: s.filter}); err != nil {
		return err
	}
	if err := s.log.CheckNames(&selected); err != nil {
		return err
	}
	s.log.IncludeRestored(s.filter.Start(s.log.Log.Find), selected.Queues)
	if f.publisher != "" {
		s.next, s.reached = s.log.Log.Last(), time.Now()
		if s.published, err = s.log.PublishedBy(f.publisher, s.filter.Start(s.log.Log.Find), s.report); err != nil {
			return err
		}
	}
	if err := s.run(); err != nil {
		return err
	}
	if err := logscan.ReportFilter(c, s.filter); err != nil {
		return err
	}
	end := &searchEnd{Kind: "end", Found: s.found, Searched: s.searched, Next: s.next, Gap: s.log.Gap(s.filter, &selected), Undecoded: s.filter.Undecoded()}
	if err := emit(searchEvent{end: end}); err != nil {
		return err
	}
	return s.log.End()
}
