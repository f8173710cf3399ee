package policy

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// maxRetrySteps is how many steps x-retry-delays may have.
const maxRetrySteps = 100

// ParseDelays reads a list of retry delays such as "500ms,10s,1m". The error describes the valid form.
func ParseDelays(text string) ([]time.Duration, error) {
	if n := strings.Count(text, ",") + 1; n > maxRetrySteps {
		return nil, fmt.Errorf("%d steps are too many; the limit is %d", n, maxRetrySteps)
	}
	var steps []time.Duration
	for step := range strings.SplitSeq(text, ",") {
		delay, ok := parseDelay(strings.TrimSpace(step))
		if !ok {
			return nil, fmt.Errorf("step %d is not a delay; %s", len(steps)+1, delaysExpected)
		}
		steps = append(steps, delay)
	}
	return steps, nil
}

const delaysExpected = `expected a string such as "500ms,10s,1m" (units ms, s, m, h, d; 1ms to 3650d)`

// parseDelay reads a duration as Go writes it, or a number of days.
func parseDelay(text string) (time.Duration, bool) {
	const day, longest = 24 * time.Hour, maxExpiry * time.Millisecond
	if number, ok := strings.CutSuffix(text, "d"); ok {
		days, err := strconv.ParseUint(number, 10, 16)
		return time.Duration(days) * day, err == nil && days > 0 && time.Duration(days)*day <= longest
	}
	delay, err := time.ParseDuration(text)
	return delay, err == nil && delay >= time.Millisecond && delay <= longest
}

func retryDelays(s *Settings, value any) string {
	text, ok := value.(string)
	if !ok {
		return delaysExpected
	}
	if _, err := ParseDelays(text); err != nil {
		return err.Error()
	}
	s.RetryDelays = some(text)
	return ""
}
