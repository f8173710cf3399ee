package ownership

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/bucket"
)

const factFolder = "/owner/"

// The kinds of facts. The package's documentation describes them.
const (
	targetFact  = "target"
	hasFact     = "has"
	takenFact   = "taken"
	claimedFact = "claimed"
	erasedFact  = "erased"
)

// facts is what one listing shows of a line.
type facts struct {
	described bool                // it has a description, readable or not
	values    map[string][]string // by kind, sorted
}

// established reports whether a broker has begun the line here.
func (f facts) established() bool { return f.described || len(f.values[targetFact]) > 0 }

// first returns the first value of a kind, or "".
func (f facts) first(kind string) string {
	if all := f.values[kind]; len(all) > 0 {
		return all[0]
	}
	return ""
}

// readFacts takes one request, because a line's description and facts sort after all of its other objects.
func (t *Target) readFacts(ctx context.Context, line string) (facts, error) {
	f := facts{values: map[string][]string{}}
	for object, err := range t.bucket.List(ctx, line+"/", line+"/l") { // given a folder's name, SeaweedFS would skip its objects
		if err != nil {
			return f, err
		}
		f.described = f.described || strings.HasPrefix(object.Name, line+"/line/")
		if fact, ok := strings.CutPrefix(object.Name, line+factFolder); ok {
			kind, value, _ := strings.Cut(fact, "-")
			f.values[kind] = append(f.values[kind], value)
		}
	}
	return f, nil
}

func factName(line, kind, value string) string { return line + factFolder + kind + "-" + value }

// ensure creates an empty object, unless it exists.
func (t *Target) ensure(ctx context.Context, name string) error {
	if err := t.bucket.Put(ctx, name, nil); !errors.Is(err, bucket.ErrExists) {
		return err
	}
	return nil
}

// dated returns the value of a fact that a line states at a time.
func dated(at time.Time, by string) string { return fmt.Sprintf("%d-%s", at.UnixMilli(), by) }

// parseDated parses a result of dated.
func parseDated(value string) (at time.Time, by string) {
	number, by, _ := strings.Cut(value, "-")
	ms, _ := strconv.ParseInt(number, 10, 64) // an invalid time counts as long ago
	return time.UnixMilli(ms).UTC(), by
}
