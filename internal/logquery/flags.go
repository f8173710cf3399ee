package logquery

import (
	"fmt"
	"slices"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
)

func newFlagSet() *pflag.FlagSet {
	flags := pflag.NewFlagSet("", pflag.ContinueOnError)
	flags.SortFlags = false
	return flags
}

// Flags returns the parameters of the query's view as flags, which set its fields. A remote caller may set all of them, so none may name a
// file or an address.
func (q *Query) Flags() *pflag.FlagSet {
	f := newFlagSet()
	switch q.View {
	case Search:
		f.AddFlagSet(q.Selection.Flags())
		f.Lookup("limit").Usage, f.Lookup("kind").Hidden = "stop after this `number` of messages; 0 shows all", true
		f.BoolVar(&q.Partial, "partial", q.Partial, "also match inside longer numbers")
		f.StringVar(&q.Publisher, "publisher", q.Publisher, "only messages published by the user, connection or address with this `name`")
		q.Output.jsonFlag(f)
		f.BoolVar(&q.Output.Progress, "progress", q.Output.Progress, "with --json, also print progress lines")
	case Cat:
		f.AddFlagSet(q.Selection.Flags())
		q.Output.recordFlags(f)
	case Tail:
		f.Uint64VarP(&q.Lines, "lines", "n", q.Lines, "number of `records` to print first")
		f.AddFlagSet(q.Selection.Flags())
		f.Lookup("limit").Hidden = true
		q.Output.recordFlags(f)
		f.BoolVarP(&q.Follow, "follow", "f", q.Follow, "keep printing new records")
	case Stat:
		q.statFlags(f)
	case Outcomes:
		q.selectionFlagsWithout(f, "kind")
		f.Lookup("limit").Usage = "stop after this `number` of rows"
		q.Output.jsonFlag(f)
	case Explain:
		q.explainFlags(f)
	case Queue:
		q.queueFlags(f)
	case Bindings:
		q.bindingsFlags(f)
	case Files:
		q.Output.jsonFlag(f)
		f.BoolVar(&q.Quick, "quick", q.Quick, "skip reading the log; omit the messages per queue")
	case Export, Plan:
		f.AddFlagSet(q.Selection.Flags())
		f.BoolVar(&q.Held, "held", q.Held, "select only the messages that are in --queue now, or were at the time of --at")
		f.StringVar(&q.At, "at", q.At, "select the messages that were in --queue at this `time` or record number; implies --held")
	case Audit:
		q.Output.jsonFlag(f)
		f.StringVar(&q.Since, "since", q.Since, "list changes since this `time`: 10m or 2d (ago), 15:04 (today), 2026-01-02")
		f.UintVarP(&q.Changes, "limit", "n", q.Changes, "stop after this `number` of changes; 0 lists all")
	case Erasable:
		q.erasableFlags(f)
	}
	return f
}

func (o *Output) jsonFlag(f *pflag.FlagSet) {
	f.BoolVar(&o.JSON, "json", o.JSON, "print JSON, one object per line")
}

func (o *Output) recordFlags(f *pflag.FlagSet) {
	f.VarP(&o.Format, "output", "o", "output `format`: human, json (one object per line), raw (bodies only) or hex")
	f.Lookup("output").DefValue = "human"
	f.BoolVar(&o.JSON, "json", o.JSON, "same as --output json")
	f.Var(&o.Decode, "decode", "decompress bodies, convert them to UTF-8 and format JSON; always on for human, --decode-as and --schema, unless --decode=false")
	f.Lookup("decode").NoOptDefVal = "true"
	f.IntVar(&o.MaxBody, "max-body", o.MaxBody, "show at most this many `bytes` of a body (human and hex); 0 shows all")
	f.StringVar(&o.Separator, "separator", o.Separator, "write this `text` after each body (raw), with escapes such as \\n")
}

func (q *Query) statFlags(f *pflag.FlagSet) {
	f.IntVarP(&q.Top, "top", "n", q.Top, "show at most this many rows per table, largest first; 0 shows all, as --json does")
	f.AddFlagSet(q.Selection.Flags())
	f.StringSliceVar(&q.By, "by", q.By, "count by these `groups`, or by fields such as outcome.result, headers.tenant or body.state")
	f.IntVar(&q.Words, "words", q.Words, "group routing keys by this many words")
	f.DurationVar(&q.Bucket, "bucket", q.Bucket, "`time` covered by one line of the chart (default: about twenty lines in total)")
	q.Output.jsonFlag(f)
}

func (q *Query) explainFlags(f *pflag.FlagSet) {
	q.Output.jsonFlag(f)
	f.StringVar(&q.MessageID, "message-id", q.MessageID, "explain the first ten messages with this `id`")
	f.StringVar(&q.Selector, "selector", q.Selector, "explain the ten newest messages for which this SQL `condition` is true, as in log search")
	f.Var(&q.Offset, "offset", "explain the message with this stream `offset`, if the record has several")
	f.BoolVar(&q.Follow, "follow", q.Follow, "also explain its dead letters, replays, traces and bridged copies")
	f.Var(&q.CorrelationID, "correlation-id", fmt.Sprintf("show a timeline of the first %d messages with this correlation `id`", api.MaxTimelineMessages))
	f.Var(&q.TraceID, "trace-id", "show a timeline of the messages with this trace `id` in their traceparent; a whole traceparent works too")
	q.decodingFlags(f)
	f.StringVar(&q.Since, "since", q.Since, "look for messages since this `time`: 10m or 2d (ago), 15:04 (today), or any form that --from takes")
	f.StringVar(&q.From, "from", q.From, "look for messages from this record number or `time` on, as in log search")
	f.StringVar(&q.To, "to", q.To, "look for messages up to this record number or `time`")
}

func (q *Query) queueFlags(f *pflag.FlagSet) {
	q.Output.recordFlags(f)
	q.decodingFlags(f)
	f.Var((*oneName)(&q.VHosts), "vhost", "virtual host of the queue; needed only if the name exists in several")
	f.StringVar(&q.At, "at", q.At, "show the queue as of this `time` (15:04, 10m, 2026-01-02T15:04:05.123Z) or record number (default: now)")
	f.BoolVar(&q.Counts, "counts", q.Counts, "also count the messages that entered and left the queue; reads the whole log")
	f.IntVar(&q.Top, "limit", q.Top, "show at most this many messages, oldest first; 0 shows all")
	f.DurationVar(&q.Depth, "depth", q.Depth, "also chart the queue's depth over this `time`, such as 1h; reads the whole log")
}

func (q *Query) bindingsFlags(f *pflag.FlagSet) {
	q.Output.jsonFlag(f)
	f.StringVar(&q.At, "at", q.At, "list the bindings as of this `time` (15:04, 10m, 2026-01-02T15:04:05.123Z) or record number (default: now)")
	f.Var((*oneName)(&q.VHosts), "vhost", "only bindings in this virtual host")
	f.Var((*oneName)(&q.Exchange), "exchange", "only bindings from this exchange")
	f.Var((*oneName)(&q.Queues), "queue", "only bindings to this queue")
	f.Var((*oneName)(&q.Keys), "key", "only bindings that match this routing `key`; needs --exchange")
	f.IntVar(&q.Top, "limit", q.Top, "show at most this many bindings; 0 shows all")
}

func (q *Query) erasableFlags(f *pflag.FlagSet) {
	f.StringVar(&q.MessageID, "message-id", q.MessageID, "select messages with this `id`; this is the fastest selection")
	f.StringVar(&q.Publisher, "publisher", q.Publisher, "select messages published by the user, connection or address with this `name`")
	f.BoolVar(&q.Partial, "partial", q.Partial, "also match TEXT and --body inside longer words, numbers and addresses")
	q.selectionFlagsWithout(f, "kind", "limit")
}

func (q *Query) selectionFlagsWithout(f *pflag.FlagSet, omitted ...string) {
	q.Selection.Flags().VisitAll(func(flag *pflag.Flag) {
		if !slices.Contains(omitted, flag.Name) {
			f.AddFlag(flag)
		}
	})
}
