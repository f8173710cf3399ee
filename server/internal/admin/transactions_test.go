package admin_test

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/millrace-mq/millrace/server/internal/access"
	"github.com/millrace-mq/millrace/server/internal/broker"
)

type transaction struct {
	ID, Kind, User, State string
	Record, Messages      int
	Queues                []string
	DecidedBy             string `json:"decided_by"`
}

func (t transaction) path() string { return fmt.Sprint("/api/transactions/%2F/", t.Record) }

type transactionPage struct {
	Items       []transaction
	Total, Next int
}

// hold publishes a transactional message to the queue q for each id.
func (f *fixture) hold(ids ...string) {
	f.Helper()
	if f.user != "ann" {
		f.want(204, "PUT", "/api/vhosts/%2F", `{"ignore_transaction_id":false}`)
	}
	for _, id := range ids {
		quoted, _ := json.Marshal(id)
		f.want(200, "POST", "/api/exchanges/%2F/amq.default/publish", fmt.Sprintf(
			`{"properties":{"headers":{"x-transaction-id":%s}},"routing_key":"q","payload":"held","payload_encoding":"string"}`, quoted))
	}
}

// prepare prepares an empty XA branch.
func (f *fixture) prepare(global string) {
	f.Helper()
	vh := f.broker.Hosts()[0].Leader().(*broker.VHost)
	if err := vh.NewWork().Prepare(broker.XID(1, global, "b"), access.Identity{Name: "manager"}); err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) wantTransactions(query string, ids ...string) transactionPage {
	f.Helper()
	page := get[transactionPage](f, "/api/transactions"+query)
	if !slices.EqualFunc(page.Items, ids, func(t transaction, id string) bool { return t.ID == id }) {
		f.Fatalf("GET transactions%s: %+v, want %q", query, page, ids)
	}
	return page
}

func TestTransactionsAreListedInPages(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	var ids, listed []string
	for i := range 20 {
		ids = append(ids, fmt.Sprint("order-", 20-i))
	}
	f.hold(ids...)
	for page := (transactionPage{Next: 1}); page.Next != 0 && len(listed) <= len(ids); {
		page = get[transactionPage](f, fmt.Sprint("/api/transactions?count=3&after=", page.Next))
		if page.Total != len(ids) {
			t.Errorf("a page counts %d transactions", page.Total)
		}
		for _, item := range page.Items {
			listed = append(listed, item.ID)
		}
	}
	if !slices.Equal(listed, ids) {
		t.Errorf("listed %q", listed)
	}
	if page := f.wantTransactions("/%2F?prefix=order-2&count=2", "order-20", "order-2"); page.Next != 0 {
		t.Errorf("the last page has a next: %+v", page)
	}
	f.prepare("\xff\x1b")
	f.wantTransactions("?kind=xa", `xid:1:\xff\x1b:b`)
	f.wantTransactions("?id="+url.QueryEscape(`xid:1:\xff\x1b:b`), `xid:1:\xff\x1b:b`)
	f.wantTransactions("?kind=message&user=manager")
	f.wantTransactions("?id=")
	for _, query := range []string{"?count=0", "?count=10001", "?after=-1", "?kind=", "?state=open", "/%2F/first"} {
		f.want(400, "GET", "/api/transactions"+query, "")
	}
	f.want(404, "GET", "/api/transactions/missing", "")
	f.want(404, "POST", "/api/transactions/missing/1/commit", "")
}

func TestAnOperatorDecidesATransactionOnce(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	f.hold("paid", "paid", "unpaid")
	f.prepare("g")
	open := f.wantTransactions("", "paid", "unpaid", "xid:1:g:b").Items
	if shown := get[transaction](f, open[0].path()); shown.Messages != 2 || shown.User != "guest" || !slices.Equal(shown.Queues, []string{"q"}) {
		t.Errorf("got %+v", shown)
	}
	for range 2 {
		f.want(200, "POST", open[0].path()+"/commit", "")
		f.want(200, "POST", open[1].path()+"/rollback", "")
		f.want(200, "POST", open[2].path()+"/rollback", "")
	}
	f.want(409, "POST", open[0].path()+"/rollback", "")
	f.want(409, "POST", open[1].path()+"/commit", "")
	f.want(409, "POST", open[2].path()+"/commit", "")
	if q := get[struct{ Messages int }](f, "/api/queues/%2F/q"); q.Messages != 2 {
		t.Errorf("the queue has %d messages", q.Messages)
	}
	f.wantTransactions("?state=committed", "paid")
	f.wantTransactions("?id=unpaid", "unpaid")
	if xa := f.wantTransactions("", "xid:1:g:b").Items[0]; xa.State != "rolled-back" || xa.DecidedBy != "guest" {
		t.Errorf("got %+v", xa)
	}

	// A request that comes late must not reach the next branch with the same xid.
	if err := f.broker.Hosts()[0].Leader().(*broker.VHost).Forget(broker.XID(1, "g", "b")); err != nil {
		t.Fatal(err)
	}
	f.prepare("g")
	f.want(404, "POST", open[2].path()+"/rollback", "")
	f.wantTransactions("?state=prepared", "xid:1:g:b")
}

func TestUsersSeeOnlyTheirOwnTransactions(t *testing.T) {
	f := newFixture(t)
	f.want(201, "PUT", "/api/queues/%2F/q", "")
	f.addUser("ann", []string{"management"}, "/")
	f.hold("guest's")
	f.user = "ann"
	f.hold("ann's")
	own := f.wantTransactions("", "ann's")
	f.want(401, "POST", own.Items[0].path()+"/commit", "")
	f.user = "guest"
	other := f.wantTransactions("", "guest's", "ann's").Items[0]
	f.user = "ann"
	f.want(404, "GET", other.path(), "")
	if own.Total != 1 {
		t.Errorf("ann counts %d transactions", own.Total)
	}

	f.user = "guest"
	f.want(204, "DELETE", "/api/users/ann", "")
	f.addUser("ann", []string{"management"}, "/")
	f.user = "ann"
	f.wantTransactions("")
}

func TestOverdueTransactionsNeedAttention(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newFixture(t)
		wantFindings := func(want string) {
			t.Helper()
			var kinds []string
			for _, found := range get[[]struct{ Kind string }](f, "/api/attention") {
				if strings.HasSuffix(found.Kind, "-transactions") {
					kinds = append(kinds, found.Kind)
				}
			}
			if got := strings.Join(kinds, " "); got != want {
				t.Errorf("findings %q, want %q", got, want)
			}
		}
		f.want(201, "PUT", "/api/queues/%2F/q", "")
		f.hold("slow")
		f.prepare("g")
		time.Sleep(9 * time.Minute)
		wantFindings("")
		time.Sleep(2 * time.Minute)
		wantFindings("in-doubt-transactions")
		time.Sleep(time.Hour)
		wantFindings("unanswered-transactions in-doubt-transactions")
		f.wantTransactions("?state=unanswered", "slow")
		for _, open := range f.wantTransactions("", "slow", "xid:1:g:b").Items {
			f.want(200, "POST", open.path()+"/rollback", "")
		}
		wantFindings("")
	})
}
