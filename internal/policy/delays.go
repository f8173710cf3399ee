package policy

import (
	"fmt"
	"strings"
	"time"

	"github.com/millrace-mq/millrace/internal/units"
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

// parseDelay reads a stored delay, and checks its range.
func parseDelay(text string) (time.Duration, bool) {
	delay, ok := units.StoredDelay(text)
	return delay, ok && delay >= time.Millisecond && delay <= maxExpiry*time.Millisecond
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
