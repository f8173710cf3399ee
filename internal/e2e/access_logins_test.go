package e2e_test

import (
	"io"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/dev/testsize"
)

// questions is a login service that allows everything and records the requests.
type questions struct {
	*httptest.Server
	answer atomic.Pointer[string] // nil means allow
	mu     sync.Mutex
	asked  []string
}

var deny = "deny"

func newQuestions(t *testing.T) *questions {
	q := &questions{}
	q.Server = httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		q.mu.Lock()
		q.asked = append(q.asked, r.Method+" "+r.URL.Path+" "+r.URL.RawQuery+string(body))
		q.mu.Unlock()
		answer := "allow"
		if r.URL.Path == "/auth/user" {
			answer = "allow policymaker"
		}
		if other := q.answer.Load(); other != nil {
			answer = *other
		}
		_, _ = io.WriteString(w, answer)
	}))
	t.Cleanup(q.Close)
	return q
}

// all returns the distinct requests, sorted. How often each is sent is
// unspecified.
func (q *questions) all() []string {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.Compact(slices.Sorted(slices.Values(q.asked)))
}

// useEverything performs an operation for each kind of permission.
func useEverything(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	ch := b.Connect(t)
	defer ch.Disconnect()
	publish := func(exchange, key string) {
		t.Helper()
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{Body: []byte("x")})
		ch.Must(err)
		if !confirm.Wait() {
			t.Fatal("not confirmed")
		}
	}
	ch.Must(ch.Confirm(false))
	ch.Must(ch.ExchangeDeclare("my events", "topic", true, false, false, false, nil))
	ch.Declare("q/1", brokertest.QueueSpec{Durable: true, Args: amqp.Table{"x-queue-type": "classic"}})
	ch.Must(ch.QueueBind("q/1", "eu.*", "my events", false, nil))
	publish("my events", "eu.paid")
	_, _, err := ch.Get("q/1", true)
	ch.Must(err)
	publish("", "q/1")
	_, err = ch.QueueDelete("q/1", false, false, false)
	ch.Must(err)
}

// loginsCompared starts Millrace and, at night, RabbitMQ with the same
// users: internal users, token users and users of a login service. theirs is
// nil without RabbitMQ.
func loginsCompared(t *testing.T, i *issuer, ours, theirs *questions) (b, r *brokertest.Broker) {
	t.Helper()
	b = brokertest.Start(t, t.TempDir(), "--auth", "internal,oauth2,http", "--auth-http-user", ours.URL+"/auth/user", "--auth-http-method", "post",
		"--auth-oauth2-resource", "mq", "--auth-oauth2-keys", i.file)
	home := proc.RabbitMQ4Home()
	if home == "" || testsize.IsQuick() {
		return b, nil
	}
	settings := []string{
		"auth_backends.1 = internal", "auth_backends.2 = rabbit_auth_backend_oauth2", "auth_backends.3 = http", "auth_http.http_method = post",
		"auth_oauth2.resource_server_id = mq", "auth_oauth2.default_key = one", "auth_oauth2.signing_keys.one = " + i.file,
	}
	for _, about := range []string{"user", "vhost", "resource", "topic"} {
		settings = append(settings, "auth_http."+about+"_path = "+theirs.URL+"/auth/"+about)
	}
	plugins := []string{"rabbitmq_auth_backend_http", "rabbitmq_auth_backend_oauth2"}
	return b, &brokertest.Broker{URL: brokertest.StartRabbitMQWith(t, home, strings.Join(settings, "\n")+"\n", plugins...).URL}
}

func TestOthersLogInAsTheyDoToRabbitMQ(t *testing.T) {
	brokertest.NeedsProcess(t)
	i, ours, theirs := newIssuer(t), newQuestions(t), newQuestions(t)
	b, r := loginsCompared(t, i, ours, theirs)
	t.Run("a service is asked the same", func(t *testing.T) {
		useEverything(t, b.As("ann", "pä&ss word", "/"))
		if len(ours.all()) < 8 {
			t.Errorf("asked only\n%s", strings.Join(ours.all(), "\n"))
		}
		if r == nil {
			brokertest.NeedsRabbitMQ(t) // skips the test, with the reason
		}
		useEverything(t, r.As("ann", "pä&ss word", "/"))
		if got, want := ours.all(), theirs.all(); !slices.Equal(got, want) {
			t.Errorf("asked\n%s\nRabbitMQ asks\n%s", strings.Join(got, "\n"), strings.Join(want, "\n"))
		}
	})
	ours.answer.Store(&deny)
	theirs.answer.Store(&deny)
	t.Run("tokens permit the same", func(t *testing.T) { tokensPermitTheSame(t, i, b, r) })
}
