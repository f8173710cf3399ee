package main_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	main "github.com/millrace-mq/millrace/cmd/millrace"
	"github.com/millrace-mq/millrace/internal/dev/brokertest"
	"github.com/millrace-mq/millrace/server/millracetest"
	"github.com/millrace-mq/millrace/tools/command"
)

func TestDeletingAVirtualHostWithMessagesAsksOnlyAtATerminal(t *testing.T) {
	t.Parallel()
	at := " --data " + millracetest.Start(t).Data
	for _, c := range []struct {
		filled       bool
		flags, typed string
		asks         bool
		code         int
	}{
		{},
		{filled: true, typed: "y\n", asks: true},
		{filled: true, flags: " --yes"},
		{filled: true, typed: "n\n", asks: true, code: command.ExitFailed},
	} {
		runAll(t, "vhost add shop"+at, "queue declare q --vhost shop"+at)
		if c.filled {
			runAll(t, "queue publish q order --vhost shop"+at)
		}
		var code int
		shown := brokertest.OnTerminal(t, c.typed, func(screen *os.File) {
			code = command.Run(t.Context(), main.RootCommand(), command.Streams{In: screen, Out: screen, Err: screen}, strings.Fields("vhost delete shop"+c.flags+at))
		})
		stays := strings.Contains(runInProcess(t.Context(), strings.Fields("vhost ls"+at)...).Stdout, "shop")
		if strings.Contains(shown, "[y/N]") != c.asks || code != c.code || stays != (code != 0) {
			t.Errorf("%+v: exit code %d, and the terminal shows:\n%s", c, code, shown)
		}
	}
	runAll(t, "vhost delete shop"+at)
}

func TestReadOnlyLogCommandsWorkWithAURLInTheEnvironment(t *testing.T) {
	b := startWithLogTool(t, nil)
	at := " --data " + b.Data
	runAll(t, "queue declare q"+at, "queue publish q order-1"+at, "binding add amq.direct q"+at, "user add ann --tags management"+at, "permission set ann"+at)
	t.Chdir(t.TempDir())
	t.Setenv("MILLRACE_DATA", "")
	want := func(line string, code int, stdout, stderr string) {
		t.Helper()
		if got := runInProcess(t.Context(), strings.Fields(line)...); got.Code != code || !strings.Contains(got.Stdout, stdout) || !strings.Contains(got.Stderr, stderr) {
			t.Errorf("%s: %+v", line, got)
		}
	}
	views := map[string]string{"log ls": "q 1", "log queue q": "order-1", "log queue q --at 0s": "order-1", "log bindings --queue q": "amq.direct"}

	t.Setenv("MILLRACE_URL", b.HTTPURL)
	_, address, _ := strings.Cut(strings.Replace(b.HTTPURL, "guest:guest@", "", 1), "//")
	for line, shown := range views {
		want(line, 0, shown, "")
		want(line+" --url http://ann:password@"+address, command.ExitFailed, "", "administrator")
	}
	t.Setenv("MILLRACE_DATA", b.Data)
	want("log verify", 0, "0 faults", "reading the data folder "+b.Data)
	want("log verify --repair", command.ExitFailed, "", "cannot use")
	want("log compact", command.ExitFailed, "", "cannot use")

	down := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) }))
	defer down.Close()
	t.Setenv("MILLRACE_URL", down.URL)
	for line, shown := range views {
		want(line, 0, shown, "reading the data folder "+b.Data)
		want(line+" --url "+down.URL, command.ExitFailed, "", down.Listener.Addr().String())
	}
}

func TestMoveFailsForAReservedQueueOnlyIfItHasMessages(t *testing.T) {
	t.Parallel()
	from, to := millracetest.Start(t), millracetest.Start(t)
	c := (&brokertest.Broker{URL: from.URL}).Connect(t)
	c.ConfirmMode()
	q, err := c.QueueDeclare("", true, false, false, false, nil)
	check(t, err)
	runAll(t, "queue declare q --data "+from.Data)
	file := filepath.Join(t.TempDir(), "definitions.json")
	check(t, os.WriteFile(file, []byte(`{"queues": [{"name": "q"}, {"name": "amq.gen-gone"}, {"name": "`+q.Name+`"}]}`), 0o600))
	line := "move --declare --definitions " + file + " --from-url " + from.URL + " --data " + to.Data
	runAll(t, line)
	c.SendConfirmed("", q.Name, brokertest.Persistent("order"))
	if got := runInProcess(t.Context(), strings.Fields(line)...); got.Code != command.ExitFailed || !strings.Contains(got.Stderr, q.Name) {
		t.Errorf("with a message: %+v", got)
	}
}
