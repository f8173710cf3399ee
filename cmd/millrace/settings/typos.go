package settings

import (
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/internal/spelling"
)

// nearMiss returns the setting that an unknown key is probably a typo of, or "". RabbitMQ has many keys that differ by little, so in its
// namespaces only a single wrong character counts.
func nearMiss(key string, flags *pflag.FlagSet, inRabbitMQNamespace bool) (meant string) {
	key = strings.ToLower(key)
	best := 3
	if inRabbitMQNamespace || len(key) < 10 {
		best = 2
	}
	for _, known := range append(keys(flags), wildcardKeys(key, flags)...) {
		if d := spelling.Distance(asFlag.Replace(key), asFlag.Replace(known)); d < best && known != key {
			best, meant = d, known
		}
	}
	return meant
}

// keys returns the keys that set a flag, except those with a wildcard.
func keys(flags *pflag.FlagSet) (all []string) {
	flags.VisitAll(func(f *pflag.Flag) { all = append(all, f.Name) })
	for _, t := range translations {
		if !strings.Contains(t.key, "*") && flags.Lookup(t.flag) != nil {
			all = append(all, t.key)
		}
	}
	return all
}

// wildcardKeys returns the keys that end in a wildcard, with the last part of key in its place.
func wildcardKeys(key string, flags *pflag.FlagSet) (all []string) {
	last := key[strings.LastIndexByte(key, '.')+1:]
	for _, t := range translations {
		if prefix, ok := strings.CutSuffix(t.key, "*"); ok && flags.Lookup(t.flag) != nil {
			all = append(all, prefix+last)
		}
	}
	return all
}
