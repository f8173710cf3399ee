package contract

import (
	"encoding/json"
	"fmt"
	"maps"
	"reflect"
	"strings"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// holdings is what a cell has, as the routes without plans show it.
type holdings struct {
	messages map[string]int    // by the place where they are
	settings map[string]string // by the path that shows them
}

var settingPaths = []string{
	"definitions/$vhost", "vhosts/$vhost?columns=description,tracing,protected_from_deletion", "stream/connections/$vhost?columns=name", "stream/$vhost/journal/tracking", "vhosts/$vhost/permissions", "vhosts/$vhost/topic-permissions", "vhost-limits/$vhost",
	"users/$vhost?columns=tags", "user-limits/$vhost", "global-parameters/$vhost", "stream-offsets/$vhost/journal?columns=name,offset",
}

func (c *cell) holdings() holdings {
	h := holdings{map[string]int{}, map[string]string{}}
	list := func(path string) (all []struct {
		Name, Topic string
		Messages    int
		Delayed     int `json:"messages_delayed"`
	},
	) {
		if text, err := c.do("GET /api/" + path); err == nil { // the virtual host may be gone
			c.Must(json.Unmarshal([]byte(text), &all))
		}
		return all
	}
	for _, q := range list("queues/$vhost?columns=name,messages,messages_delayed") {
		h.messages["queue "+q.Name], h.messages["waiting in "+q.Name] = q.Messages-q.Delayed, q.Delayed
	}
	for _, x := range list("exchanges/$vhost?columns=name,messages_delayed") {
		h.messages["exchange "+x.Name] = x.Delayed
	}
	h.messages["retained"] = len(list("mqtt-retained/$vhost?columns=topic"))
	held, _ := c.do("GET /api/transactions/$vhost")
	h.messages["transactions"] = c.number(held, "total")
	maps.DeleteFunc(h.messages, func(_ string, n int) bool { return n == 0 })
	for _, path := range settingPaths {
		h.settings[path], _ = c.do("GET /api/" + path) // each may be missing
	}
	return h
}

func (h holdings) total() (n int) {
	for _, messages := range h.messages {
		n += messages
	}
	return n
}

// beyond counts the messages that are not in the same place in other.
func (h holdings) beyond(other holdings) (n int) {
	for place, messages := range h.messages {
		n += max(messages-other.messages[place], 0)
	}
	return n
}

func (h holdings) changesTo(later holdings) string {
	text := fmt.Sprintf("the messages from %v to %v", h.messages, later.messages)
	for path, before := range h.settings {
		if after := later.settings[path]; after != before {
			text += fmt.Sprintf("\n%s from\n%s\nto\n%s", path, before, after)
		}
	}
	return text
}

func (c *cell) wantHoldings(cause string, want holdings) {
	c.t.Helper()
	if got := c.holdings(); !reflect.DeepEqual(got, want) {
		c.t.Errorf("%s has changed %s", cause, want.changesTo(got))
	}
}

// awaitEffect waits until the cell has changed, and exactly n messages have left their places or arrived in one.
func (c *cell) awaitEffect(before holdings, n int) {
	c.t.Helper()
	var now holdings
	defer func() {
		if c.t.Failed() {
			c.t.Logf("the action has changed %s", before.changesTo(now))
		}
	}()
	brokertest.Eventually(c.t, "the planned effect", func() bool {
		now = c.holdings()
		return !reflect.DeepEqual(now, before) && max(before.beyond(now), now.beyond(before)) == n
	})
}

// stage sends an action below a prefix such as [api.PlanPrefix], and returns the last line of the answer.
func (c *cell) stage(prefix, action, token string) api.PlanLine {
	line, _ := c.stageAs("guest:guest", prefix, action, token)
	return line
}

func (c *cell) stageAs(login, prefix, action, token string) (line api.PlanLine, status int) {
	method, rest, _ := strings.Cut(c.expand(action), " ")
	path, body, _ := strings.Cut(rest, " ")
	address := strings.Replace(c.site.api, "guest:guest", login, 1) + prefix + strings.TrimPrefix(path, "/api")
	return apitest.At(address).Stage(c.t, method, "", body, token)
}
