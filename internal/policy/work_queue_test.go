package policy_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/policy"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

func TestRetryDelaysAreParsed(t *testing.T) {
	steps, err := policy.ParseDelays("500ms, 1.5s,1h30m,2d")
	if got := fmt.Sprint(steps); err != nil || got != "[500ms 1.5s 1h30m0s 48h0m0s]" {
		t.Errorf("got %s, %v", got, err)
	}
	for _, text := range []string{"", "10", "1s,,2s", "1s,", "-1s", "0s", "0d", "1us", "1.5d", "3651d", "soon", strings.Repeat("1s,", 100) + "1s"} {
		if steps, err := policy.ParseDelays(text); err == nil {
			t.Errorf("%q gives %v", text, steps)
		}
	}
}

func TestWorkQueueRefusalsSayWhatWouldWork(t *testing.T) {
	for advice, args := range map[string]amqp.Table{
		`step 2 is not a delay; expected a string such as "500ms,10s,1m"`: {"x-retry-delays": "1s,5"},
		`such as "500ms,10s,1m" (units`:                                   {"x-retry-delays": int64(5)},
		"expected true or false":                                          {"message-groups": "yes"},
		"expected the name of a header":                                   {"x-last-value-key": ""},
		"contradicts message-groups":                                      {"x-message-groups": true, "message-groups": false},
		"use a queue for each priority":                                   {"x-message-groups": true, "x-max-priority": int64(3)},
		"cannot have x-last-value-key":                                    {"message-groups": true, "x-last-value-key": "k"},
		"add x-max-priority":                                              {"x-overflow": "drop-lowest-priority"},
		"use a classic or quorum queue":                                   {"x-queue-type": "stream", "x-retry-delays": "1s"},
	} {
		if _, err := policy.ParseQueue(policy.Queue{Name: "q", Durable: true}, args); err == nil || !strings.Contains(err.Error(), advice) {
			t.Errorf("%v: got %v, want %q", args, err, advice)
		}
	}
}
