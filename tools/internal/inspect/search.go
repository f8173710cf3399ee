package inspect

import (
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/millrace-mq/millrace/segment"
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
	queueIDs                  []string
}

// SearchCommand is 'millrace log search'.
func SearchCommand() *cobra.Command {
	c := &cobra.Command{
		Use:   "search TEXT…",
		Short: "find messages by id, correlation id, header value or body text",
		Long: `Find messages by message id, correlation id, header value, routing key or body text. The search covers all history,
including consumed messages, shows the newest first, and says where each one matched.

A message must contain every word, in upper or lower case. For an exact phrase, put double quotes inside the shell's
quotes. Numbers match whole: 4711 finds order-4711 but not 14711. Compressed bodies, nested headers and MQTT 5
properties are searched too. The filters of log cat narrow the search.`,
		Example: `
  millrace log search 4711 --data /var/lib/millrace
  millrace log search '"payment declined"' --data /var/lib/millrace --queue billing --since 2d
  millrace log search order 4711 --data /var/lib/millrace --json | jq 'select(.kind == "publish") | .lsn'`,
		Args:              command.Args("TEXT…"),
		ValidArgsFunction: cobra.NoFileCompletions,
	}
	data, selected, f := logscan.DataFlag(c), logscan.SelectionFlags(c), searchFlags{}
	flags := c.Flags()
	flags.BoolVar(&f.partial, "partial", false, "also match inside longer numbers")
	flags.BoolVar(&f.asJSON, "json", false, "print JSON, one object per line")
	flags.BoolVar(&f.progress, "progress", false, "with --json, also print progress lines")
	// The management API passes the queues that a user may read: see parseQueueIDs.
	flags.StringArrayVar(&f.queueIDs, "queue-ids", nil, "search only the messages of these queues")
	flags.Lookup("queue-ids").Hidden, flags.Lookup("kind").Hidden = true, true
	limit := flags.Lookup("limit")
	selected.Limit, limit.DefValue, limit.Usage = defaultHits, strconv.Itoa(defaultHits), "stop after this `number` of messages; 0 shows all"
	c.RunE = func(c *cobra.Command, words []string) error {
		return runSearch(c, *data, strings.Join(words, " "), *selected, f)
	}
	return c
}

func runSearch(c *cobra.Command, data, text string, selected selection.Selection, f searchFlags) (err error) {
	if f.progress && !f.asJSON {
		return command.Usagef("--progress needs --json; a terminal always shows progress")
	}
	s := &searcher{limit: selected.Limit}
	if s.only, err = parseQueueIDs(f.queueIDs); err != nil {
		return err
	}
	if s.term, err = search.Compile(text, search.Options{Partial: f.partial, SkipBlindCopies: s.only != nil}); err != nil {
		return command.Usage(err)
	}
	if s.log, err = logscan.Open(c, data); err != nil {
		return err
	}
	defer s.log.Close()
	selected.Limit = 0 // the filter would count from the oldest message of a file
	if s.filter, err = s.log.Filter(&selected, time.Now()); err != nil {
		return err
	}
	if err := s.log.CheckNames(&selected); err != nil {
		return err
	}
	s.out = &searchOutput{command: c, flags: f}
	err = s.run()
	s.out.closeBar()
	if err != nil {
		return display.IgnoreClosedPipe(err)
	}
	if err := logscan.ReportFilter(c, s.filter); err != nil {
		return err
	}
	if err := s.out.end(searchEnd{Kind: "end", Found: s.found, Searched: s.searched, Next: s.next}); err != nil {
		return display.IgnoreClosedPipe(err)
	}
	return s.log.End()
}

// parseQueueIDs reads lists of ids such as "5,2,1", which means 5, 7 and 8: each number is the difference to the previous id, so that
// 100,000 ids fit on a command line. It returns nil if there is no list.
func parseQueueIDs(lists []string) (map[segment.QueueID]bool, error) {
	if len(lists) == 0 {
		return nil, nil
	}
	ids := make(map[segment.QueueID]bool)
	for _, list := range lists {
		var id segment.QueueID
		for field := range strings.SplitSeq(list, ",") {
			step, err := strconv.ParseUint(field, 10, 64)
			if err != nil {
				return nil, command.Usage(fmt.Errorf("--queue-ids: %w", err))
			}
			id += segment.QueueID(step)
			ids[id] = true
		}
	}
	return ids, nil
}
