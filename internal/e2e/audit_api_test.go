package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/api"
	"github.com/millrace-mq/millrace/internal/dev/apitest"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

func auditPage(t *testing.T, url string) (page api.Audit) {
	t.Helper()
	check(t, json.Unmarshal([]byte(apitest.Must(t, "GET", url, nil)), &page))
	return page
}

func TestUsersFindAndUndoOnlyTheirOwnChanges(t *testing.T) {
	t.Parallel()
	b, c, address := startWithPayroll(t)
	admin, clerk := "http://guest:guest@"+address+"/api/", "http://clerk:secret@"+address+"/api/"
	want := func(url, want string) []api.AuditChange {
		t.Helper()
		var got []string
		changes := auditPage(t, url).Changes
		for _, c := range changes {
			got = append(got, fmt.Sprint(c.By, " ", c.Operation, map[bool]string{true: " undone"}[c.Undone]))
		}
		if strings.Join(got, ", ") != want {
			t.Fatalf("%s: got %q, want %s", url, got, want)
		}
		return changes
	}
	b.Operate(t, "permission", "set", "clerk", "", ".*", "^billing")
	apitest.Must(t, "POST", clerk+"queues/%2F/billing/messages/discard", "{}")
	c.SendConfirmed("", "billing", brokertest.Persistent("second"))
	apitest.Must(t, "POST", clerk+"queues/%2F/billing/messages/retry", `{"to_queue":"payroll"}`)
	c.SendConfirmed("", "billing", brokertest.Persistent("third"))
	apitest.Must(t, "DELETE", admin+"queues/%2F/billing/contents", nil)

	own := want(clerk+"audit", "clerk queue.retry, clerk queue.discard")
	want(clerk+"audit?by=guest", "")
	apitest.Must(t, "POST", clerk+"queues/%2F/billing/messages/undo", fmt.Sprintf(`{"record":%d}`, own[1].LSN))
	want(clerk+"audit", "clerk queue.restore, clerk queue.retry, clerk queue.discard undone")
	purge := want(admin+"audit?by=guest", "guest queue.purge")[0]
	for _, change := range []api.AuditChange{own[0], purge} {
		apitest.Must(t, "POST", admin+"undo/%2F", fmt.Sprintf(`{"record":%d}`, change.LSN))
	}
	c.WantReady("billing", 3)
	want(fmt.Sprint(admin, "audit?name=billing&before=", purge.LSN+1), "guest queue.purge undone, clerk queue.retry undone, clerk queue.discard undone")

	b.Operate(t, "permission", "set", "clerk", "", "", "^$")
	want(clerk+"audit", "")
	apitest.Must(t, "DELETE", admin+"users/clerk", nil)
	apitest.Must(t, "PUT", admin+"users/clerk", `{"password":"secret","tags":"management"}`)
	b.Operate(t, "permission", "set", "clerk", ".*", ".*", ".*")
	want(clerk+"audit", "")
}

func TestAuditTellsAnOrdinaryUserAboutABadTime(t *testing.T) {
	t.Parallel()
	_, _, address := startWithPayroll(t)
	response := apitest.Do(t, "GET", "http://clerk:secret@"+address+"/api/audit?since=soon", nil)
	var answer struct{ Reason string }
	check(t, json.Unmarshal([]byte(response.Text), &answer))
	if response.StatusCode != http.StatusBadRequest || !strings.HasPrefix(answer.Reason, `--since "soon" is not a time`) {
		t.Errorf("got %s: %s", response.Status, answer.Reason)
	}
}

func TestAuditTrailComesInPages(t *testing.T) {
	t.Parallel()
	_, _, address := startWithPayroll(t)
	admin := "http://guest:guest@" + address + "/api/"
	for n := range 105 {
		apitest.Must(t, "PUT", fmt.Sprint(admin, "users/", n), `{"password":"secret","tags":""}`)
	}
	first := auditPage(t, admin+"audit?by=guest")
	if len(first.Changes) != 100 || !first.More || first.Changes[0].Object != "104" {
		t.Fatalf("the first page is %+v", first)
	}
	if last := auditPage(t, fmt.Sprint(admin, "audit?by=guest&before=", first.Changes[99].LSN)); len(last.Changes) != 5 || last.More {
		t.Errorf("the last page is %+v", last)
	}
}

func TestRecreatedUserInheritsNoAuditTrailInAnyGroup(t *testing.T) {
	t.Parallel()
	n, host := brokertest.StartGroups(t, 3, 2).Nodes[0], hostOfGroup(1)
	addGroupHosts(t, n, 2)
	storeInHost(t, n, host)
	for range 2 {
		untilAnswered(t, n, "PUT", "/api/users/clerk", map[string]string{"password": "clerk", "tags": "management"}, nil)
		untilAnswered(t, n, "PUT", "/api/permissions/"+host+"/clerk", fullAccess, nil)
		storeInHost(t, n, host)
		_, err := enterHost(t, n, "clerk", host).QueuePurge("q", false)
		check(t, err)
		address := n.API[strings.LastIndexAny(n.API, "@/")+1:]
		if own := auditPage(t, "http://clerk:clerk@"+address+"/api/audit?group=1").Changes; len(own) != 1 {
			t.Fatalf("the user sees %+v, want one purge", own)
		}
		untilAnswered(t, n, "DELETE", "/api/users/clerk", nil, nil)
	}
}
