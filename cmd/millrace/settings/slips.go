package settings

import (
	"regexp"
	"slices"
	"strings"

	"github.com/millrace-mq/millrace/internal/spelling"
)

// meantVariable returns the known variable for which name is probably a slip, or "". Of several, it returns the closest.
func meantVariable(name string, known []string) (meant string) {
	typed := wordsOf(name)
	for _, other := range known {
		if isSlip(typed, wordsOf(other)) && (meant == "" || spelling.Distance(name, other) < spelling.Distance(name, meant)) {
			meant = other
		}
	}
	return meant
}

// pathSuffix matches an ending that is easily added to the name of a path, or left out.
var pathSuffix = regexp.MustCompile(`_?(FILE|PATH|DIR|DIRECTORY|FOLDER)$`)

// wordsOf splits the name of a variable, without its prefix and its pathSuffix.
func wordsOf(variable string) []string {
	name := pathSuffix.ReplaceAllString(strings.ToUpper(strings.TrimPrefix(variable, variablePrefix)), "")
	return strings.FieldsFunc(name, func(c rune) bool { return c == '_' || c == '-' || c == '.' })
}

// isSlip reports whether the typed words are those of a setting, apart from separators, order or spelling. A missing or additional
// word is no slip, because applications name their variables that way: MQTT_USER resembles MQTT_SN_USER, and MQTT_PORT resembles MQTT.
func isSlip(typed, setting []string) bool {
	if strings.Join(typed, "") == strings.Join(setting, "") || slices.Equal(slices.Sorted(slices.Values(typed)), slices.Sorted(slices.Values(setting))) {
		return true
	}
	return slices.EqualFunc(typed, setting, func(word, meant string) bool {
		// PASSWORD for PASS, or CONN for CONNECTIONS. A single word is too little evidence: DATABASE is no slip for DATA.
		abbreviates := len(setting) > 1 && min(len(word), len(meant)) >= 3 && (strings.HasPrefix(word, meant) || strings.HasPrefix(meant, word))
		return abbreviates || isMisspelt(word, meant)
	})
}

// clientWords are common in the variables of applications, and only one letter away from a word of a setting.
var clientWords = []string{"HOST", "ASYNC", "OAUTH", "SNI", "MQTTS"}

// isMisspelt reports whether a word differs from another by at most one letter, or by two if the other is long.
func isMisspelt(word, meant string) bool {
	allowed := 1
	if len(meant) >= 8 {
		allowed = 2
	}
	return word == meant || !slices.Contains(clientWords, word) && spelling.Distance(word, meant) <= allowed
}
