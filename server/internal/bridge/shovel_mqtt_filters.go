package bridge

import (
	"bytes"
	"encoding/json"
	"fmt"
	"slices"

	"github.com/millrace-mq/millrace/internal/schema"
	"github.com/millrace-mq/millrace/server/internal/bridge/mqttlink"
	"github.com/millrace-mq/millrace/server/internal/bridge/spec"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

// maxStoredFilters limits the filters of one session. The oldest are forgotten first.
const maxStoredFilters = 4000

// sessionFilters are the filters that one of an MQTT bridge's sessions may have, newest first. MQTT cannot list them, so each is logged
// before its SUBSCRIBE, and stays until its UNSUBACK. They are stored as JSON.
type sessionFilters struct {
	Filters []string `json:"filters"`
	// Session names the broker and the client ID of the last connection.
	Session string `json:"session,omitempty"`
}

func filtersKey(k Key, side Side) string {
	return schema.ShovelProgress.Key(k.ID() + "/mqtt-" + string(side))
}

// changeFilters logs a change of a session's filters, and returns them once they are safe.
func (s *Supervisor) changeFilters(j *job, side Side, change func(*sessionFilters)) ([]string, error) {
	key := filtersKey(j.Key, side)
	before, err := j.host.LoadState(key)
	if err != nil {
		return nil, fmt.Errorf("read the bridge's subscriptions: %w", err)
	}
	var f sessionFilters
	_ = json.Unmarshal(before, &f) // a new bridge has none
	change(&f)
	after, _ := json.Marshal(f) // all its fields encode
	if bytes.Equal(before, after) {
		return f.Filters, nil
	}
	if err := j.host.StoreState(broker.StateChange{Key: key, Value: after}); err != nil {
		return nil, fmt.Errorf("log the bridge's subscriptions: %w", err)
	}
	return f.Filters, s.cfg.Broker.AwaitAllSafe()
}

func (f *sessionFilters) add(rules []spec.TopicRule) {
	needed := mqttlink.Filters(rules)
	all := append(needed, slices.DeleteFunc(f.Filters, func(filter string) bool { return slices.Contains(needed, filter) })...)
	f.Filters = all[:min(len(all), maxStoredFilters)]
}

// keepFilters forgets the filters that the rules do not need. After a failure they are only unsubscribed once more.
func (a *Attempt) keepFilters(side Side, rules []spec.TopicRule) {
	_, _ = a.supervisor.changeFilters(a.job, side, func(f *sessionFilters) { f.Filters = mqttlink.Filters(rules) })
}
