package access_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/server/internal/access"
)

func TestGlobalParametersAreLimitedTogether(t *testing.T) {
	set := func(i int, value string) access.Change {
		return access.SetParameter{Parameter: access.Parameter{Name: fmt.Sprint(i), Value: `"` + value + `"`}}
	}
	for limit, c := range map[string]struct {
		value string
		fit   int
	}{"maximum number": {"", 1000}, "maximum size": {strings.Repeat("x", 1_000_000), 4}} {
		var changes []access.Change
		for i := range c.fit + 1 {
			changes = append(changes, set(i, c.value))
		}
		empty := access.New(access.Config{}).State()
		if _, err := empty.ValidWith(changes[:c.fit]...); err != nil {
			t.Errorf("%s: below the limit: %v", limit, err)
		}
		if _, err := empty.ValidWith(changes...); err == nil || !strings.Contains(err.Error(), limit) {
			t.Errorf("%s: above the limit: %v", limit, err)
		}
		stored, err := empty.With(changes...)
		if err == nil {
			_, err = stored.ValidWith(set(0, c.value))
		}
		if err != nil {
			t.Errorf("%s: stored parameters above the limit: %v", limit, err)
		}
	}
}
