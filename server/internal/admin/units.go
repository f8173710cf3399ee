package admin

import (
	"net/url"
	"strconv"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
)

// size reads a number of bytes, or a string with a unit.
func (b *body) size(name string, missing int64) int64 {
	text, _ := b.fields[name].(string)
	if n, err := units.ParseSize(text); err == nil {
		return n
	}
	return b.number(name, missing)
}

// parseSeconds reads a number of seconds, or a duration with units.
func parseSeconds(text string) (int, error) {
	if d, err := units.ParseDuration(text); err == nil {
		return int(d / time.Second), nil
	}
	return strconv.Atoi(text)
}

// truncation reads the query parameter that limits how many bytes of a payload are shown.
func truncation(query url.Values, missing int64) (int64, error) {
	if n, err := units.ParseSize(query.Get("truncate")); err == nil {
		return n, nil
	}
	return wholeNumber(query, "truncate", missing)
}
