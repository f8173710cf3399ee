package recording

import (
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
)

// apiAdvice ends the errors about the management API.
const apiAdvice = "give the broker's management API with --api-url, or with ,api=URL in --against"

// unsafeKeys are the keys of policies that drop, hold or import messages, or route them elsewhere.
var unsafeKeys = []string{
	"message-ttl", "max-length", "max-length-bytes", "max-age", "expires", "last-value-key", "message-deduplication", alternateExchange,
	"federation-upstream", "federation-upstream-set", "federation-upstream-pattern",
}

// object is an element of a list of the management API.
type object struct {
	Name, Source string
	Definition   map[string]any
}

// CheckEmpty returns an error unless a virtual host is empty. A recording has real names and real messages, so it could otherwise reach the
// consumers of an application, or delete its queues. AMQP cannot list them, so this asks the management API at apiURL. If that is "", the
// broker must have the standard ports.
func CheckEmpty(ctx context.Context, a client.Address, apiURL string) error {
	ctx, cancel := context.WithTimeout(ctx, client.CallTimeout)
	defer cancel()
	conn, err := client.Dial(ctx, a, client.Config{Product: "millrace bench"})
	if err != nil {
		return err
	}
	defer conn.HangUp()
	found, err := findOccupant(ctx, a, apiURL)
	if err == nil && found == "" {
		err = checkSameBroker(ctx, conn, a, apiURL)
	}
	_ = conn.Close() // the verdict does not depend on it
	switch {
	case err != nil:
		return fmt.Errorf("cannot check that virtual host %q of %s is empty: %w; %s", a.VHost, a.Host, err, apiAdvice)
	case found != "":
		return fmt.Errorf("virtual host %q of %s is not empty: it has %s; create a new one for the recording", a.VHost, a.Host, found)
	}
	return nil
}

// findOccupant describes something that the virtual host must not have, or returns "".
func findOccupant(ctx context.Context, a client.Address, apiURL string) (string, error) {
	for _, kind := range []string{"queues", "exchanges", "bindings", "policies", "operator-policies"} {
		objects, err := list(ctx, a, apiURL, kind)
		if err != nil {
			return "", err
		}
		for _, o := range objects {
			unsafe := slices.IndexFunc(unsafeKeys, func(key string) bool { return o.Definition[key] != nil })
			switch {
			case kind == "queues":
				return fmt.Sprintf("the queue %q", o.Name), nil
			case kind == "exchanges" && o.Name != "" && !strings.HasPrefix(o.Name, "amq."):
				return fmt.Sprintf("the exchange %q", o.Name), nil
			case kind == "bindings":
				return fmt.Sprintf("a binding from %q", o.Source), nil
			case unsafe >= 0:
				return fmt.Sprintf("the policy %q, which sets %s", o.Name, unsafeKeys[unsafe]), nil
			}
		}
	}
	return "", nil
}

// checkSameBroker makes sure that the API is not another broker's: it must show a temporary queue with a random name.
func checkSameBroker(ctx context.Context, conn *client.Conn, a client.Address, apiURL string) error {
	name := ownPrefix + "probe." + rand.Text()
	if _, err := conn.Ask(&amqp.QueueDeclare{Queue: name, Exclusive: true}, amqp.QueueDeclareOkID); err != nil {
		return err
	}
	queues, err := list(ctx, a, apiURL, "queues")
	if err == nil && !slices.ContainsFunc(queues, func(o object) bool { return o.Name == name }) {
		err = errors.New("the management API belongs to another broker")
	}
	_, deleteErr := conn.Ask(&amqp.QueueDelete{Queue: name}, amqp.QueueDeleteOkID)
	return errors.Join(err, deleteErr)
}

func standardAPI(a client.Address) (string, error) {
	switch host, port, _ := net.SplitHostPort(a.Host); {
	case port == "5672" && a.TLS == nil:
		return "http://" + net.JoinHostPort(host, "15672"), nil
	case port == "5671" && a.TLS != nil:
		return "https://" + net.JoinHostPort(host, "15671"), nil
	}
	return "", errors.New("the broker does not use the standard port")
}

// list returns a virtual host's objects of one kind. It logs in as the AMQP user, unless the URL names another.
func list(ctx context.Context, a client.Address, apiURL, kind string) (objects []object, err error) {
	if apiURL == "" {
		if apiURL, err = standardAPI(a); err != nil {
			return nil, err
		}
	}
	request, err := http.NewRequestWithContext(ctx, http.MethodGet, strings.TrimSuffix(apiURL, "/")+"/api/"+kind+"/"+url.PathEscape(a.VHost), nil)
	if err != nil {
		return nil, errors.New("the API's URL is invalid") // err would show its password
	}
	if request.URL.User == nil {
		request.SetBasicAuth(a.User, a.Password)
	}
	transport := &http.Transport{DisableKeepAlives: true, TLSClientConfig: a.TLS.Clone()}
	if a.TLS != nil {
		transport.TLSClientConfig.ServerName = request.URL.Hostname()
	}
	response, err := (&http.Client{Transport: transport}).Do(request)
	if err != nil {
		return nil, err
	}
	defer response.Body.Close()
	if response.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s answers %s", request.URL.Redacted(), response.Status)
	}
	const maxAnswer = 64 << 20
	err = json.NewDecoder(io.LimitReader(response.Body, maxAnswer)).Decode(&objects)
	return objects, err
}
