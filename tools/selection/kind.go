package selection

import (
	"fmt"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/segment"
	"github.com/millrace-mq/millrace/tools/history"
)

// Kinds lists the names that --kind knows.
func Kinds() []string {
	names := make([]string, len(history.Kinds))
	for i := range history.Kinds {
		names[i] = history.Kinds[i].Name
	}
	return append(names, transactions.Name)
}

// transactions is a kind that no record has by itself: see [Filter.ofKind].
var transactions = history.Kind{Name: history.TransactionKind}

// formerKinds are the names that --kind had at first, which are those of the log and of JSON. They go on working.
var formerKinds = []history.Kind{
	{Name: segment.KindSettle.String(), Record: segment.KindSettle},
	{Name: segment.KindHorizon.String(), Record: segment.KindHorizon},
	{Name: segment.KindTopologySnapshot.String(), Record: segment.KindTopologySnapshot},
	{Name: segment.KindRouteSet.String(), Record: segment.KindRouteSet},
}

// kinds reads what --kind says.
func (s *Selection) kinds() (asked []history.Kind, err error) {
	known := slices.Concat(history.Kinds, formerKinds, []history.Kind{transactions})
	for _, name := range s.Kinds {
		i := slices.IndexFunc(known, func(k history.Kind) bool { return k.Name == name })
		if i < 0 {
			return nil, fmt.Errorf("unknown --kind %q; choose from %s", name, strings.Join(Kinds(), ", "))
		}
		asked = append(asked, known[i])
	}
	return asked, nil
}

func (f *Filter) ofKind(r segment.Record, isBranch bool) bool {
	return len(f.kinds) == 0 || slices.ContainsFunc(f.kinds, func(k history.Kind) bool {
		if isBranch {
			return k.Name == transactions.Name
		}
		return k.Has(r)
	})
}
