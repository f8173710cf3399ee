package settings

import (
	"cmp"
	"errors"
	"strings"

	"github.com/spf13/pflag"
)

// CheckSecrets refuses each secret that is given without a value, as by a template that was not filled in. flags have their effective values.
func CheckSecrets(flags *pflag.FlagSet, given []Setting, env func(string) (string, bool)) (err error) {
	flags.VisitAll(func(f *pflag.Flag) {
		if !isSecret(f.Name) && !(flags.Changed("backup-to") && (f.Name == "backup-key-file" || f.Name == "backup-sse-kms-key")) ||
			f.Changed && strings.TrimSpace(f.Value.String()) != "" {
			return
		}
		for _, s := range given {
			if s.Flag == f.Name && strings.TrimSpace(s.Value) == "" {
				err = errors.Join(err, at(s.From, cmp.Or(s.From.Key, strings.TrimPrefix(s.Flag, s.From.Flag)), errEmptySecret))
			}
		}
		for _, name := range variablesOf(f.Name, env) {
			for _, name := range []string{name, name + "_FILE"} {
				if value, set := env(name); set && value == "" {
					err = errors.Join(err, at(Place{Variable: name}, "", errEmptySecret))
				}
			}
		}
	})
	return err
}

var errEmptySecret = errors.New("the value is empty; give one, or leave the setting out")
