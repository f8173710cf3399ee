package e2e_test

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	amqp "github.com/rabbitmq/amqp091-go"

	"github.com/millrace-mq/millrace/internal/dev/brokertest"
)

// exampleIn returns the code example in the given language from a page of the
// manual.
func exampleIn(t *testing.T, page, language string) string {
	t.Helper()
	text, err := os.ReadFile(page)
	check(t, err)
	found := regexp.MustCompile("(?s)```" + language + "\n(.*?)```").FindSubmatch(text)
	if found == nil {
		t.Fatalf("%s has no example in %s", page, language)
	}
	return string(found[1])
}

const loginsPage = "../../docs/reference/logins.md"

func needsProgram(t *testing.T, names ...string) {
	t.Helper()
	for _, name := range names {
		if _, err := exec.LookPath(name); err != nil {
			t.Skip(name, "is not installed")
		}
	}
}

func TestTheLoginServiceOfTheManualWorks(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	needsProgram(t, "python3")
	port := fmt.Sprint(brokertest.FreePort(t))
	service := exec.Command("python3", "-c", strings.Replace(exampleIn(t, loginsPage, "python"), "8000", port, 1))
	brokertest.StartProcess(t, service)
	b := brokertest.Start(t, t.TempDir(), "--auth", "internal,http", "--auth-http-user", "http://127.0.0.1:"+port+"/auth/user", "--auth-http-method", "post")
	var conn *amqp.Connection
	brokertest.Eventually(t, "the login service", func() (up bool) {
		var err error
		conn, err = amqp.Dial(b.As("ann", "secret", "/").URL)
		return err == nil
	})
	defer conn.Close()
	for queue, want := range map[string]string{
		"shop-1": "yes", "other": "ACCESS_REFUSED - configure access to queue 'other' in vhost '/' refused for user 'ann'",
	} {
		ch, err := conn.Channel()
		check(t, err)
		_, err = ch.QueueDeclare(queue, false, false, false, false, nil)
		if got := reasonOf(err); got != want {
			t.Errorf("declare %s: %s, want %s", queue, got, want)
		}
	}
	wantDial(t, b.As("ann", "wrong", "/").URL, amqp.Config{}, amqp.ErrCredentials.Reason)
}

func TestTheTokenOfTheManualWorks(t *testing.T) {
	t.Parallel()
	brokertest.NeedsProcess(t)
	needsProgram(t, "openssl", "curl")
	dir := t.TempDir()
	shell := func(script string) string {
		t.Helper()
		c := exec.Command("sh", "-e")
		c.Dir, c.Stdin = dir, strings.NewReader(script)
		out, err := c.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	keys, rest, _ := strings.Cut(exampleIn(t, loginsPage, "sh"), "millrace serve ")
	flags, token, ok := strings.Cut(rest, " &\n")
	if !ok {
		t.Fatal("the example does not start a broker")
	}
	shell(keys)
	port := fmt.Sprint(brokertest.FreePort(t))
	flags = strings.Replace(flags, "id.pem", filepath.Join(dir, "id.pem"), 1)
	brokertest.Start(t, t.TempDir(), append(strings.Fields(flags), "--http", "127.0.0.1:"+port)...)
	if got, want := shell(strings.Replace(token, "15672", port, 1)), `{"is_internal_user":false,"name":"ann","tags":["management"]}`; got != want {
		t.Errorf("%s, want %s", got, want)
	}
}
