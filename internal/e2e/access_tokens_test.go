package e2e_test

import (
	"crypto/rand"
	"crypto/rsa"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/go-jose/go-jose/v4"
	"github.com/go-jose/go-jose/v4/jwt"
	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// issuer signs tokens for a broker called mq.
type issuer struct {
	signer jose.Signer
	file   string // its public key
}

func newIssuer(t *testing.T) *issuer {
	t.Helper()
	key, err := rsa.GenerateKey(rand.Reader, 2048)
	check(t, err)
	der, err := x509.MarshalPKIXPublicKey(key.Public())
	check(t, err)
	i := &issuer{file: filepath.Join(t.TempDir(), "id.pem")}
	check(t, os.WriteFile(i.file, pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}), 0o600))
	i.signer, err = jose.NewSigner(jose.SigningKey{Algorithm: jose.RS256, Key: jose.JSONWebKey{Key: key, KeyID: "one"}}, nil)
	check(t, err)
	return i
}

func (i *issuer) token(t *testing.T, scopes string) string {
	t.Helper()
	token, err := jwt.Signed(i.signer).Claims(map[string]any{
		"sub": "ann", "aud": []string{"mq"}, "exp": time.Now().Add(time.Hour).Unix(), "scope": scopes,
	}).Serialize()
	check(t, err)
	return token
}

// permitted tries several operations as user, each on its own channel, and
// returns the broker's replies.
func permitted(t *testing.T, url, user, password string) string {
	t.Helper()
	conn, err := amqp.Dial((&brokertest.Broker{URL: url}).As(user, password, "/").URL)
	if err != nil {
		return fmt.Sprint("login: ", reasonOf(err))
	}
	defer conn.Close()
	var told []string
	for _, step := range []struct {
		name string
		do   func(*amqp.Channel) error
	}{
		{"declare orders", func(ch *amqp.Channel) error {
			_, err := ch.QueueDeclare("orders", false, false, false, false, nil)
			return err
		}},
		{"read orders", func(ch *amqp.Channel) error { _, _, err := ch.Get("orders", true); return err }},
		{"write to the default exchange", publishAndWait("", "orders")},
		{"write eu.paid", publishAndWait("amq.topic", "eu.paid")},
		{"bind us.*", func(ch *amqp.Channel) error { return ch.QueueBind("orders", "us.*", "amq.topic", false, nil) }},
	} {
		ch, err := conn.Channel()
		check(t, err)
		closed := ch.NotifyClose(make(chan *amqp.Error, 1))
		if err = step.do(ch); err == nil && !ch.IsClosed() {
			ch.Close()
		}
		if refused := <-closed; err == nil && refused != nil {
			err = refused
		}
		told = append(told, step.name+": "+reasonOf(err))
	}
	return strings.Join(told, "\n")
}

func reasonOf(err error) string {
	if refused, ok := errors.AsType[*amqp.Error](err); ok {
		return refused.Reason
	}
	if err == nil {
		return "yes"
	}
	return err.Error()
}

// withoutOperation rewrites refusals in RabbitMQ 3's wording; version 4 and
// later also name the denied operation (AUTH-01).
var withoutOperation = strings.NewReplacer("configure access", "access", "write access", "access", "read access", "access")

// tokensPermitTheSame compares with RabbitMQ, if r is not nil.
func tokensPermitTheSame(t *testing.T, i *issuer, b, r *brokertest.Broker) {
	for _, broker := range []*brokertest.Broker{b, r} { // give reads a target, whatever the order of the cases
		if broker != nil {
			permitted(t, broker.URL, "guest", "guest")
		}
	}
	for scopes, want := range map[string]int{ // number of operations permitted
		"mq.configure:*/* mq.read:*/* mq.write:*/*":               3,
		"mq.configure:*/* mq.read:*/* mq.write:*/*/*":             4,
		"mq.configure:*/* mq.read:*/*/* mq.write:*/*/*":           5,
		"mq.read:%2F/ord*s mq.write:%2f/amq.*/eu.*":               3,
		"mq.configure:%2F/orders-*":                               0,
		"mq.read:*/*/us.* mq.write:*/orders":                      2,
		"mq.read:other/* mq.write:other/*":                        0,
		"other.read:*/* mq.tag:administrator":                     0,
		"mq.write:*/amq.topic/us.* mq.read:*/amq.topic/eu.*":      0,
		"mq.read:*/orders/none mq.write:*/amq.default/none":       2,
		"mq.read:* mq.write:*/*/*/* mq.configure mq.everything:*": 0,
	} {
		token := i.token(t, scopes)
		ours := permitted(t, b.URL, "ann", token)
		if got := strings.Count(ours, ": yes"); got != want {
			t.Errorf("%s permits %d, want %d:\n%s", scopes, got, want, ours)
		}
		if r == nil {
			continue
		}
		if their := permitted(t, r.URL, "ann", token); withoutOperation.Replace(ours) != withoutOperation.Replace(their) {
			t.Errorf("%s\nMillrace:\n%s\nRabbitMQ:\n%s", scopes, ours, their)
		}
	}
	if r == nil {
		brokertest.NeedsRabbitMQ(t) // skips the test, with the reason
	}
}

// publishAndWait returns a step that ends with the confirm or the channel. A further method could follow the client's close-ok, which
// would close the connection.
func publishAndWait(exchange, key string) func(*amqp.Channel) error {
	return func(ch *amqp.Channel) error {
		if err := ch.Confirm(false); err != nil {
			return err
		}
		confirm, err := ch.PublishWithDeferredConfirm(exchange, key, false, false, amqp.Publishing{})
		if err == nil {
			confirm.Wait()
		}
		return err
	}
}
