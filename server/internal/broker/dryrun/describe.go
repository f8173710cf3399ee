package dryrun

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/units"
)

// describe returns an effect as the commands and the console show it.
func describe(e *api.Effect) string {
	var parts []string
	add := func(n int, noun, format string) {
		if n > 0 {
			parts = append(parts, fmt.Sprintf(format, units.Count(n, noun)))
		}
	}
	add(e.Gets, "message", "would get %s")
	add(e.Refuses, "message", "would be full, and refuse %s")
	add(e.Drops-e.DeadLetters, "message", "would drop %s over its length limit")
	add(e.DeadLetters, "message", "would dead-letter %s over its length limit")
	add(e.Replaces, "older last value", "would replace %s")
	add(e.Unselected, "message", "that removes %s that you have not selected")
	add(e.Unblocks, "blocked group", "would deliver the later messages of %s")
	if e.TTL != nil {
		parts = append(parts, "messages expire there after "+units.Duration(time.Duration(*e.TTL)*time.Millisecond))
	}
	if e.Consumers > 0 && e.Refuses+e.Drops+e.Replaces > 0 {
		parts = append(parts, "its consumers may make room meanwhile")
	}
	if e.Partial {
		parts = append(parts, "may lose further messages, which are too many to predict")
	}
	return "Queue " + e.Queue + " " + strings.Join(parts, "; ") + "."
}
