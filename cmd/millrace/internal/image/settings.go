package image

import (
	"cmp"
	"os"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/cmd/millrace/settings"
	"github.com/millrace-mq/millrace/internal/plugins"
)

// Default is the place of the settings that the image adds.
var Default = settings.Place{Variable: marker}

// Settings adds the image's defaults to the given settings, and returns warnings. ownConfig says that --config or MILLRACE_CONFIG
// named the files. Such files do not open the broker to guest by naming it.
func (f Files) Settings(given []settings.Setting, ownConfig bool) (all []settings.Setting, notes []string) {
	listen := func(flag, port string) {
		if _, set := os.LookupEnv(settings.Variable(flag)); !set { // an empty variable removes the default
			all = append(all, settings.Setting{Flag: flag, Value: "0.0.0.0:" + port, From: Default})
		}
	}
	listen("listen", "5672")
	listen("http", "15672")
	listen("metrics", "15692")
	for _, l := range plugins.Listeners(f.plugins()) {
		listen(l.Flag, l.Port)
	}
	for _, s := range given {
		switch name := s.From.Variable; {
		case name == "RABBITMQ_NODE_PORT" && os.Getenv("RABBITMQ_NODE_IP_ADDRESS") == "":
			s.Value = strings.Replace(s.Value, "127.0.0.1", "0.0.0.0", 1)
		case strings.HasPrefix(name, "RABBITMQ_DEFAULT_") && s.Value == "guest" && !ownConfig && last(all, s.Flag).Value != "":
			continue // Testcontainers for Go always sets guest here, and writes the chosen user to a file
		}
		all = append(all, s)
	}
	all, notes = admitGuest(all, ownConfig)
	return all, append(notes, f.ignoredFiles()...)
}

// admitGuest lets guest log in from outside the container if the user has asked for that account.
func admitGuest(given []settings.Setting, ownConfig bool) (all []settings.Setting, notes []string) {
	user, restricted := last(given, "default-user"), last(given, "loopback-users")
	isNamed := user.Value != "" && (user.From.File == "" || !ownConfig)
	hasPassword := strings.HasPrefix(last(given, "default-pass").From.Variable, "RABBITMQ_DEFAULT_PASS") // Testcontainers for Java may set only this
	switch {
	case cmp.Or(user.Value, "guest") != "guest", strings.Contains(restricted.Value, "guest"):
		return given, nil
	case restricted.Flag != "":
	case isNamed, hasPassword:
		given = append(given, settings.Setting{Flag: "loopback-users", Value: "none", From: Default})
	default:
		return given, []string{"guest can log in only from inside the container; set RABBITMQ_DEFAULT_USER and RABBITMQ_DEFAULT_PASS for other clients"}
	}
	return given, []string{"guest can log in from outside the container, as can anonymous clients while its password is guest; use this only for tests"}
}

// last returns the effective setting of a flag, or the zero value.
func last(given []settings.Setting, flag string) settings.Setting {
	for _, s := range slices.Backward(given) {
		if s.Flag == flag {
			return s
		}
	}
	return settings.Setting{}
}

// Environ is os.Environ without the Erlang arguments, which the image applies and must not report as ignored.
func Environ() []string {
	return slices.DeleteFunc(os.Environ(), func(variable string) bool { return strings.HasPrefix(variable, settings.ErlangVariable+"=") })
}
