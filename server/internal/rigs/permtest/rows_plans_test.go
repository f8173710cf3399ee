package permtest

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
)

// stageRows repeats each row that changes something by a route with plans: once as its plan, and once as its apply. Both need the row's rights.
func stageRows(t *testing.T, rows []row) (staged []row) {
	var description struct {
		Paths map[string]map[string]struct {
			HasPlans bool `json:"x-plans"`
		}
	}
	check(t, json.Unmarshal(startBroker(t).asRoot(t, "GET /api/openapi.json", ""), &description))
	for _, r := range rows {
		method, path, _ := strings.Cut(subjectOf(&r), " ")
		if !r.request || !r.effect.changes || !description.Paths[path][strings.ToLower(method)].HasPlans {
			continue
		}
		for _, stage := range []string{api.PlanPrefix, api.ApplyPrefix} {
			again := r
			again.name, again.stage = r.name+": below "+stage, stage
			staged = append(staged, again)
		}
	}
	return staged
}
