package selection

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
)

// Selection is what the flags say. The zero value asks for everything.
type Selection struct {
	Since    string   // a time, an age as a rule
	From, To string   // numbers or times
	Kinds    []string // names of kinds; none is all
	VHosts   []string // names: any of them suffices, as with all lists but Headers
	Exchange []string
	Queues   []string
	Keys     []string // patterns of a topic exchange
	Headers  []string // name=value or name: all must hold
	Body     string   // text that it contains
	BodyLike string   // a regular expression
	Where    string   // an expression
	Limit    uint64   // 0 is none

	Unroutable bool   // only messages that no binding matched
	Selector   string // in the language of x-selector

	AckedBy, RejectedBy []string // connection names, consumer tags or users: any of both lists suffices

	Decoding *bodies.Options // turns on the binary formats; it may be nil
	// IncludeUndecoded lets a test for missing content select a body that could not be decoded.
	IncludeUndecoded bool
}

// Flags registers the flags of a selection and returns where their values will be.
func Flags(flags *pflag.FlagSet) *Selection {
	s := new(Selection)
	flags.StringVar(&s.Since, "since", "", "select records since this `time`: 10m or 2d (ago), 15:04 (today), or any form that --from takes")
	flags.StringVar(&s.From, "from", "", "start at this record number or `time`: 15:04, 10m (ago), 2026-01-02, '2026-01-02 15:04', 2026-01-02T15:04:05.123Z; times without a zone are local")
	flags.StringVar(&s.To, "to", "", "end at this record number or `time`; that moment or day is included")
	flags.StringSliceVar(&s.Kinds, "kind", nil, "select records of these `kinds`: "+strings.Join(Kinds(), ", "))
	flags.StringArrayVar(&s.VHosts, "vhost", nil, "select records of the virtual host with this `name` (repeatable)")
	flags.StringArrayVar(&s.Exchange, "exchange", nil, "select messages published to the exchange with this `name`; '' is the default exchange (repeatable)")
	flags.StringArrayVar(&s.Queues, "queue", nil, "select records of the queue with this `name`: its messages, acks, consumers and so on (repeatable)")
	flags.StringArrayVar(&s.Keys, "key", nil, "select messages whose routing key matches this topic `pattern`: * is one word, # any number of words (repeatable)")
	flags.StringArrayVar(&s.Headers, "header", nil, "select messages with this header: `name=value`, or name for any value (repeatable; all must match)")
	flags.StringVar(&s.Body, "body", "", "select messages whose body contains this `text`")
	flags.StringVar(&s.BodyLike, "body-regexp", "", "select messages whose body matches this regular `expression` (Go syntax)")
	flags.StringVar(&s.Selector, "selector", "", "select messages for which this SQL `condition` on headers, properties and JSON body is true, such as \"tenant = 'acme' AND body.total > 100\"")
	flags.StringVar(&s.Where, "where", "", "select records for which this `expression` is true, such as size > 1000 && headers[\"tenant\"] == \"acme\"")
	flags.StringArrayVar(&s.AckedBy, "acked-by", nil, "select messages acked by this connection `name`, consumer tag or user (repeatable)")
	flags.StringArrayVar(&s.RejectedBy, "rejected-by", nil, "select messages rejected by this connection `name`, consumer tag or user (repeatable)")
	flags.BoolVar(&s.Unroutable, "unroutable", false, "select unroutable messages")
	flags.Uint64Var(&s.Limit, "limit", 0, "stop after this `number` of records")
	s.Decoding = bodies.LogFlags(flags)
	flags.BoolVar(&s.IncludeUndecoded, api.IncludeUndecodedFlag, false, api.IncludeUndecodedUsage)
	return s
}

// bounds is where a selection begins and ends: by number or by time.
type bounds struct {
	from, to         segment.LSN // 0: not by number
	fromTime, toTime time.Time   // zero: not by time
}

func (s *Selection) bounds(now time.Time) (b bounds, err error) {
	if s.Since != "" {
		if s.From != "" {
			return b, fmt.Errorf("use only one of --since and --from")
		}
		since, err := past("--since", s.Since, now)
		if err != nil {
			return b, err
		}
		b.fromTime = since.First
	}
	if s.From != "" {
		if b.from, b.fromTime, err = PlaceAt("--from", s.From, now); err != nil {
			return b, err
		}
	}
	if s.To != "" {
		if b.to, err = number("--to", s.To); err != nil {
			return b, err
		}
		if b.to == 0 {
			to, err := timeflag.Parse(s.To, now)
			if err != nil {
				return b, noPlace("--to", err)
			}
			b.toTime = to.Last
		}
	}
	if b.from != 0 && b.to != 0 && b.from > b.to || !b.fromTime.IsZero() && !b.toTime.IsZero() && b.fromTime.After(b.toTime) {
		return b, fmt.Errorf("--to %s is before the start", s.To)
	}
	return b, nil
}

// PlaceAt reads what a flag says: a record's number, or a time in any form that people type, in which case the number is 0.
// Ages and times of today count from now.
func PlaceAt(flag, text string, now time.Time) (segment.LSN, time.Time, error) {
	if n, err := number(flag, text); err != nil || n != 0 {
		return n, time.Time{}, err
	}
	m, err := past(flag, text, now)
	return 0, m.First, err
}

// number reads the number of a record; it is 0 for what is none.
func number(flag, text string) (segment.LSN, error) {
	n, err := strconv.ParseUint(text, 10, 64)
	if err == nil && n == 0 {
		return 0, fmt.Errorf("%s 0: record numbers start at 1", flag)
	}
	if err != nil {
		return 0, nil
	}
	return segment.LSN(n), nil
}

// past reads a time that a log can have: a time of today that is still to come was meant as one of yesterday.
func past(flag, text string, now time.Time) (timeflag.Moment, error) {
	m, err := timeflag.Parse(text, now)
	switch {
	case err != nil && flag == "--since":
		return m, fmt.Errorf("%s %w", flag, err)
	case err != nil:
		return m, noPlace(flag, err)
	case m.OfToday && m.First.After(now):
		return m, fmt.Errorf("%s %s is in the future; did you mean 'yesterday %s'?", flag, text, text)
	}
	return m, nil
}

func noPlace(flag string, err error) error {
	return fmt.Errorf("%s %w, or a record number", flag, err)
}

// Kinds lists the names that --kind knows.
func Kinds() []string {
	names := make([]string, len(history.Kinds))
	for i := range history.Kinds {
		names[i] = history.Kinds[i].Name
	}
	return append(names, history.TransactionKind, history.InternalKind)
}

// hiddenKinds are the kinds that a record has because of its queue: see [Filter.hiddenKind].
var hiddenKinds = []history.Kind{{Name: history.TransactionKind}, {Name: history.InternalKind}}

// formerKinds are the names that --kind had at first, which are those of the log and of JSON. They go on working.
var formerKinds = []history.Kind{
	{Name: segment.KindSettle.String(), Record: segment.KindSettle},
	{Name: segment.KindHorizon.String(), Record: segment.KindHorizon},
	{Name: segment.KindTopologySnapshot.String(), Record: segment.KindTopologySnapshot},
	{Name: segment.KindRouteSet.String(), Record: segment.KindRouteSet},
}

// kinds reads what --kind says.
func (s *Selection) kinds() (asked []history.Kind, err error) {
	known := slices.Concat(history.Kinds, formerKinds, hiddenKinds)
	for _, name := range s.Kinds {
		i := slices.IndexFunc(known, func(k history.Kind) bool { return k.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown --kind %q; choose from %s", name, strings.Join(Kinds(), ", "))
		}
		asked = append(asked, known[i])
	}
	return asked, nil
}

func (f *Filter) ofKind(r segment.Record, hidden string) bool {
	return len(f.kinds) == 0 || slices.ContainsFunc(f.kinds, func(k history.Kind) bool {
		if hidden != "" {
			return k.Name == hidden
		}
		return k.Has(r)
	})
}
