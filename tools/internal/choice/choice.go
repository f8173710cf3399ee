package choice

import (
	"errors"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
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

	warning string
	trust   client.TLS
}

const (
	urlFlag, dataFlag         = "--url", "--data"
	urlVariable, dataVariable = "MILLRACE_URL", "MILLRACE_DATA"
)

// selected returns the brokers that the user has selected, in the order of the rule. After an error the list lacks only the context.
func selected(flags *pflag.FlagSet) (all []Choice, err error) {
	if flags.Changed("url") {
		all = append(all, Choice{Remote: true, Address: flags.Lookup("url").Value.String(), Origin: urlFlag})
	}
	if flags.Changed("data") {
		all = append(all, Choice{Address: flags.Lookup("data").Value.String(), Origin: dataFlag})
	}
	if address := os.Getenv(urlVariable); address != "" && !flags.Changed("url") {
		all = append(all, Choice{Remote: true, Address: address, Origin: urlVariable})
	}
	if folder := os.Getenv(dataVariable); folder != "" {
		all = append(all, Choice{Address: folder, Origin: dataVariable})
	}
	saved, err := contexts.Read()
	if address := saved.URLs[saved.Current]; address != "" {
		all = append(all, Choice{Remote: true, Address: address, Origin: fmt.Sprintf("context %q", saved.Current)})
	}
	for i := range all { // a command without these flags gets zero values
		all[i].trust.CA, _ = flags.GetString("tls-ca")
		all[i].trust.Insecure, _ = flags.GetBool("tls-insecure")
	}
	return all, err
}

// first applies the rule to the result of selected.
func first(all []Choice, err error) (Choice, error) {
	if len(all) == 0 {
		return Choice{Address: command.RunningDataFolder()}, err
	}
	chosen := all[0]
	if len(all) > 1 && all[1].Origin == dataFlag {
		chosen.warning = fmt.Sprintf("--data is ignored, because --url selects %s", chosen)
	}
	return chosen, nil
}

// running is selected for the commands that talk to a running broker. Scripts pass them an empty --url to turn MILLRACE_URL off.
func running(flags *pflag.FlagSet) ([]Choice, error) {
	all, err := selected(flags)
	return slices.DeleteFunc(all, func(c Choice) bool { return c.Remote && c.Address == "" }), err
}

// ToChange chooses the running broker for a command that may change it.
func ToChange(flags *pflag.FlagSet) (Choice, error) { return first(running(flags)) }

// ToQuery chooses the running broker for a read-only command. As in earlier releases, a context comes before MILLRACE_DATA.
func ToQuery(flags *pflag.FlagSet) (Choice, error) {
	all, err := running(flags)
	if len(all) < 2 || all[0].Origin != dataVariable {
		return first(all, err)
	}
	context := all[1]
	context.warning = fmt.Sprintf("reading %s, but commands that change something use %s; choose with --data or --url", context, all[0])
	return context, nil
}

// ToReadFiles chooses the broker whose log or files a command reads. As in earlier releases, MILLRACE_DATA and an existing
// ./millrace-data come before MILLRACE_URL and a context.
func ToReadFiles(flags *pflag.FlagSet) Choice {
	if folder := Folder(flags); !flags.Changed("url") && (folder.Origin != "" || exists(folder.Address)) {
		return folder
	}
	chosen, _ := first(selected(flags)) // under sudo, the contexts may be another user's and unreadable
	return chosen
}

// Folder chooses the data folder for a command that cannot use a URL. It need not exist, and is the system service's only if the user
// has named it.
func Folder(flags *pflag.FlagSet) Choice {
	all, _ := selected(flags) // a context would only cause the warning
	folder := Choice{Address: command.DataFolder()}
	if i := slices.IndexFunc(all, func(c Choice) bool { return !c.Remote }); i >= 0 {
		folder = all[i]
	}
	if len(all) > 0 && all[0].Remote {
		advice := "choose with --data or --url"
		if flags.Lookup("url") == nil {
			advice = "this command works only on a data folder, which --data names"
		}
		folder.warning = fmt.Sprintf("using the data folder %s%s, not %s; %s", folder.Address, folder.origin(), all[0], advice)
	}
	return folder
}

// WarnIfContextOverridden tells a user who has just switched to a context that a variable comes before it.
func WarnIfContextOverridden(stderr io.Writer) {
	if all, _ := selected(new(pflag.FlagSet)); len(all) > 1 {
		say(stderr, "warning: %s comes before the context; unset it", all[0].Origin)
	}
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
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

// Warn says if the choice passes over a broker that the user has selected.
func (c Choice) Warn(stderr io.Writer) {
	if c.warning != "" {
		say(stderr, "warning: %s", c.warning)
	}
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
