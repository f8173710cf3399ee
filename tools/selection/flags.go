package selection

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
	"github.com/millrace-mq/millrace/tools/selection/timeflag"
)

// Flags gives a command the flags of a selection, and returns where their values will be.
func Flags(flags *pflag.FlagSet) *logquery.Selection {
	s := new(logquery.Selection)
	AddFlags(flags, s.Flags(), s)
	return s
}

// AddFlags gives a command the flags of a query with this selection. It adds what a remote caller lacks: --schema and the shorthands.
func AddFlags(to, from *pflag.FlagSet, s *logquery.Selection) {
	from.VisitAll(func(f *pflag.Flag) {
		switch {
		case f.Name == "kind":
			f.Usage += ": " + strings.Join(Kinds(), ", ")
		case f.Name == "vhost":
			f.Shorthand = "p"
		case f.Name == "limit" && to.ShorthandLookup("n") == nil:
			f.Shorthand = "n"
		}
		to.AddFlag(f)
		if f.Name == api.DecodeAsFlag {
			s.Decoding.SchemaFlag(to)
		}
	})
}

// bounds is where a selection begins and ends: by number or by time.
type bounds struct {
	from, to         segment.LSN // 0: not by number
	fromTime, toTime time.Time   // zero: not by time
}

func boundsOf(s *logquery.Selection, now time.Time) (b bounds, err error) {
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

// kindsOf reads what --kind says.
func kindsOf(s *logquery.Selection) (asked []history.Kind, err error) {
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
