package settings

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/spf13/pflag"
)

// EmptySecrets returns a warning for each secret that is given without a value, as by a template that was not filled in. flags have
// their effective values. It is no error, because released versions start with such settings.
func EmptySecrets(flags *pflag.FlagSet, given []Setting, env func(string) (string, bool)) (notes []string) {
	flags.VisitAll(func(f *pflag.Flag) {
		effect := effectOfEmpty(f, flags)
		if effect == "" {
			return
		}
		for _, s := range given {
			switch {
			case s.Flag != f.Name || strings.TrimSpace(s.Value) != "":
			case s.From.File != "":
				notes = append(notes, fmt.Sprintf("%v: %s is empty; %s", s.From, cmp.Or(s.From.Key, s.Flag), effect))
			default:
				notes = append(notes, fmt.Sprintf("%v is empty; %s", s.From, effect))
			}
		}
		for _, name := range append([]string{Variable(f.Name)}, rabbitMQVariables[f.Name]...) {
			for _, name := range []string{name, name + "_FILE"} {
				if value, set := env(name); set && value == "" {
					notes = append(notes, fmt.Sprintf("%s is empty; %s", name, effect))
				}
			}
		}
	})
	return notes
}

// effectOfEmpty says what the broker does without a secret. It returns "" for other flags, and if another setting supplies the secret.
func effectOfEmpty(f *pflag.Flag, flags *pflag.FlagSet) string {
	switch value := f.Value.String(); {
	case f.Changed && strings.TrimSpace(value) != "":
		return ""
	case f.Name == "backup-key-file" && flags.Changed("backup-to"):
		return "the backup is not encrypted"
	case f.Name == "backup-sse-kms-key" && flags.Changed("backup-to"):
		return "the bucket's default key, if any, encrypts the backup"
	case !isSecret(f.Name):
		return ""
	case f.Changed:
		return "the password consists of white space"
	case f.Name == "default-pass":
		return `a new data folder's administrator gets the password "guest"`
	case value != "":
		return fmt.Sprintf("the password %q is used instead", f.DefValue)
	}
	return "no password is set"
}
