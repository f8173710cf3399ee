package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func TestSearchThroughAFollowerShowsOnlyWhatTheUserMayRead(t *testing.T) {
	t.Parallel()
	node := brokertest.StartCluster(t).Follower(t)
	// retry repeats a request, because a busy machine may cause an election.
	retry := func(method, path string, body any) {
		brokertest.Eventually(t, method+" "+path, func() bool { return node.Request(method, path, body, nil) == nil })
	}
	type object = map[string]any
	retry("PUT", "/api/users/clerk", object{"password": "clerk", "tags": "management"})
	retry("PUT", "/api/permissions/%2F/clerk", object{"configure": "", "write": "", "read": "^billing$"})
	retry("PUT", "/api/queues/%2F/billing", object{})
	retry("PUT", "/api/queues/%2F/payroll", object{})
	publish := func(key, body string, headers amqp.Table) {
		retry("POST", "/api/exchanges/%2F/amq.default/publish", object{
			"routing_key": key, "payload": body, "payload_encoding": "string", "properties": object{"delivery_mode": 2, "headers": headers},
		})
	}
	publish("billing", "invoice 4711", amqp.Table{"BCC": []any{"payroll"}})
	publish("payroll", "salary 4711", amqp.Table{})

	search := func(user, query string, status int) (answer string) {
		t.Helper()
		brokertest.Eventually(t, fmt.Sprintf("status %d for %s", status, query), func() bool {
			response, err := apitest.At(node.API).As(user, user).Try(t.Context(), "GET", "/api/search?"+query, nil)
			answer = response.Text
			return err == nil && response.StatusCode == status && (status != http.StatusOK || strings.Contains(answer, `"kind":"end"`))
		})
		return answer
	}
	all := search("guest", "text=4711", http.StatusOK)
	if salary := strings.Index(all, "salary"); salary < 0 || strings.Index(all, "invoice") < salary {
		t.Errorf("an administrator gets\n%s", all)
	}
	own := search("clerk", "text=4711", http.StatusOK)
	if !strings.Contains(own, "invoice") || strings.Contains(own, "salary") || strings.Contains(own, "payroll") {
		t.Errorf("the clerk gets\n%s", own)
	}
	for _, query := range []string{"text=salary", "text=payroll", "text=4711&queue=payroll", "text=4711&queue=missing", "text=4711&vhost=missing"} {
		for line := range strings.Lines(search("clerk", query, http.StatusOK)) {
			var fields object
			if err := json.Unmarshal([]byte(line), &fields); err != nil || len(fields) != 2 || fields["percent"] == nil && fields["found"] != 0.0 {
				t.Errorf("%s: the clerk gets %s", query, line)
			}
		}
	}
	for query, reason := range map[string]string{
		"text=": "text is required", "text=a&limit=1001": "limit must be", "text=a&where=true": "administrator tag", "text=a&queue-ids=5": "unknown parameter",
		"text=%00": "NUL", "text=a&since=soon": "--since", "text=" + strings.Repeat("a", 2000): "longer than 1024 bytes",
	} {
		if answer := search("clerk", query, http.StatusBadRequest); !strings.Contains(answer, reason) {
			t.Errorf("%.40s: got %s, want %q", query, answer, reason)
		}
	}
}
