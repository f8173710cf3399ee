package choice

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/client"
	"github.com/millrace-mq/millrace/internal/control"
	"github.com/millrace-mq/millrace/tools/command"
	"github.com/millrace-mq/millrace/tools/internal/contexts"
	"github.com/millrace-mq/millrace/tools/internal/remote"
	"github.com/millrace-mq/millrace/tools/terminal"
)

// Choice is a broker, and the setting that has selected it.
type Choice struct {
	Remote  bool
	Address string // a URL if Remote, which may have a password; otherwise a data folder
	Origin  string // a flag, a variable or a context; empty for a local default

	trust client.TLS
}

const (
	urlFlag, dataFlag         = "--url", "--data"
	urlVariable, dataVariable = "MILLRACE_URL", "MILLRACE_DATA"
)

// Broker applies the rule. Every command that uses a broker or a data folder must choose it here.
func Broker(flags *pflag.FlagSet) (Choice, error) {
	chosen, err := first(flags)
	chosen.trust.CA, _ = flags.GetString("tls-ca") // a command without these flags gets zero values
	chosen.trust.Insecure, _ = flags.GetBool("tls-insecure")
	if err == nil && chosen.Address == "" { // a script's variable may be unset
		err = command.Usagef("%s is empty", chosen.Origin)
	}
	return chosen, err
}

func first(flags *pflag.FlagSet) (Choice, error) {
	switch {
	case flags.Changed("url") && flags.Changed("data"):
		return Choice{}, command.Usagef("use only one of --data and --url")
	case flags.Changed("url"):
		return Choice{Remote: true, Address: flags.Lookup("url").Value.String(), Origin: urlFlag}, nil
	case flags.Changed("data"):
		return Choice{Address: flags.Lookup("data").Value.String(), Origin: dataFlag}, nil
	case os.Getenv(urlVariable) != "":
		return Choice{Remote: true, Address: os.Getenv(urlVariable), Origin: urlVariable}, nil
	case os.Getenv(dataVariable) != "":
		return Choice{Address: os.Getenv(dataVariable), Origin: dataVariable}, nil
	}
	saved, err := contexts.Read()
	if address := saved.URLs[saved.Current]; address != "" {
		return Choice{Remote: true, Address: address, Origin: fmt.Sprintf("context %q", saved.Current)}, nil
	}
	return Choice{Address: command.RunningDataFolder()}, err
}

// Folder is [Broker] for a command that cannot use a URL. It fails if the rule selects one.
func Folder(flags *pflag.FlagSet) (Choice, error) {
	chosen, err := Broker(flags)
	if err == nil && chosen.Remote {
		err = fmt.Errorf("this command cannot use %s; run it on the broker's machine, and specify the data folder with --data", chosen)
	}
	return chosen, err
}

// Local returns the data folder that the rule would select without MILLRACE_URL and the context. It reports false if a flag has chosen c.
func (c Choice) Local() (Choice, bool) {
	local := Choice{Address: command.RunningDataFolder()}
	if folder := os.Getenv(dataVariable); folder != "" {
		local = Choice{Address: folder, Origin: dataVariable}
	}
	return local, c.Remote && c.Origin != urlFlag
}

// WarnIfContextOverridden tells a user who has just switched to a context that a variable comes before it.
func WarnIfContextOverridden(stderr io.Writer) {
	saved, _ := contexts.Read() // the caller has just written them
	if chosen, _ := first(new(pflag.FlagSet)); saved.Current != "" && (chosen.Origin == urlVariable || chosen.Origin == dataVariable) {
		say(stderr, "warning: %s comes before the context; unset it", chosen.Origin)
	}
}

// Connect returns the broker's management API. If no broker answers in a data folder, the error is an [*Absent].
func (c Choice) Connect() (*remote.Broker, error) {
	if c.Remote {
		broker, err := remote.At(c.Address)
		if err != nil && c.Origin != urlFlag {
			err = fmt.Errorf("%s: %w", c.Origin, err)
		}
		if err == nil && c.trust != (client.TLS{}) {
			_, err = broker.AMQP(c.trust) // it sets the trust for all requests
			err = command.Usage(err)
		}
		return broker, err
	}
	broker, err := remote.InFolder(c.Address)
	switch {
	case errors.Is(err, os.ErrPermission):
		return nil, &Absent{Problem: "permission denied for " + c.String(), Advice: "use sudo, or connect with --url", Denied: true}
	case errors.Is(err, control.ErrNoBroker):
		return nil, &Absent{Problem: "no broker is running in " + c.Address + c.origin(), Advice: "specify its data folder with --data, or its address with --url"}
	}
	return broker, err
}

// Absent is the error for a data folder in which no broker answers this user.
type Absent struct {
	Problem, Advice string
	Denied          bool // the user may not connect, so a broker may be running
}

func (e *Absent) Error() string { return e.Problem + "; " + e.Advice }

// String names the broker, without a password.
func (c Choice) String() string {
	if !c.Remote {
		return "the broker in " + c.Address + c.origin()
	}
	u, err := url.Parse(c.Address)
	if err != nil || u.Host == "" {
		return "an invalid URL" + c.origin()
	}
	return "the broker at " + u.Scheme + "://" + u.Host + strings.TrimRight(u.EscapedPath(), "/") + c.origin()
}

// origin names the setting, unless the user can see it on the command line.
func (c Choice) origin() string {
	if c.Origin == "" || strings.HasPrefix(c.Origin, "--") {
		return ""
	}
	return " (" + c.Origin + ")"
}

// SayChanged says that the command has changed the broker.
func (c Choice) SayChanged(stderr io.Writer) { say(stderr, "Changed %s.", c) }

// SayChangedFolder is [Choice.SayChanged] for the files of a stopped broker.
func SayChangedFolder(stderr io.Writer, folder string) {
	say(stderr, "Changed the data folder %s.", folder)
}

func say(stderr io.Writer, format string, args ...any) {
	fmt.Fprintln(stderr, terminal.Safe(fmt.Sprintf(format, args...)))
}
