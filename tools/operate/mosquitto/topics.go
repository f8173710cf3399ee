package mosquitto

import (
	"regexp"
	"strconv"
	"strings"
	"unicode"
)

// topics converts a bridge's topic lines. It leaves out those that the broker would refuse, because one would stop the whole bridge.
// Mosquitto starts with some of them, such as a pattern that is no valid filter, but carries nothing for them.
func (c *conversion) topics(b *bridge) (lines []string) {
	for _, o := range b.topics {
		if line, ok := topicLine(o.value); ok && c.takesTopic(line) {
			lines = append(lines, line)
		} else {
			c.faultf(o, "topic %.100q cannot be converted: it needs a filter of up to 255 bytes, a direction in, out or both, "+
				"a QoS from 0 to 2, and prefixes without wildcards; a shared filter needs a group and one direction", o.value)
		}
	}
	return lines
}

func (c *conversion) takesTopic(line string) bool {
	_, err := c.checkShovel(parameter{c.VHost, "shovel", "trial", map[string]any{
		"uri": "mqtt://trial", "mqtt-client-id": "trial", "mqtt-topics": []string{line},
	}})
	return err == nil
}

// topicPattern matches the first word of a topic line. Newer versions of Mosquitto take a pattern with spaces in quotes.
var topicPattern = regexp.MustCompile(`^(?:"([^" ]+ [^"]*)"|([^ ]+))`)

// topicLine reads the value of a topic line as Mosquitto does, and writes it in the stricter form of mqtt-topics. Only spaces separate
// words. The third word is the QoS even if it is no number, and words after the prefixes are ignored.
func topicLine(value string) (line string, ok bool) {
	const qos, maxWords = 2, 5
	pattern := topicPattern.FindStringSubmatch(value)
	if pattern == nil {
		return "", false
	}
	rest := strings.FieldsFunc(value[len(pattern[0]):], func(r rune) bool { return r == ' ' })
	words := append([]string{pattern[1] + pattern[2]}, uncommented(rest)...)
	words = words[:min(len(words), maxWords)]
	if len(words) > qos {
		words[qos] = strconv.Itoa(int(uint8(atoi(words[qos]))))
	}
	for i, word := range words {
		hasSpaces := strings.ContainsFunc(word, unicode.IsSpace)
		if !isText(word) || hasSpaces && strings.Contains(word, `"`) {
			return "", false
		}
		if hasSpaces {
			words[i] = `"` + word + `"`
		}
	}
	return strings.Join(words, " "), true
}
