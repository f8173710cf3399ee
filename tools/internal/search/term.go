package search

import (
	"bytes"
	"cmp"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/millrace-mq/millrace/internal/bodies"
	"github.com/millrace-mq/millrace/internal/logquery"
	"github.com/millrace-mq/millrace/internal/message/routingkey"
	"github.com/millrace-mq/millrace/internal/wire/amqp"
	"github.com/millrace-mq/millrace/segment"
)

const (
	// maxTerm is the length of the longest term, in bytes.
	maxTerm = 1024
	// maxWords is the largest number of words. Each may cost a pass over every message.
	maxWords = 32
	// maxMatches is how many places in one message are reported.
	maxMatches = 8
	// margin is how many bytes before and after a match are reported with it.
	margin = 40
)

// Options change what a term matches.
type Options struct {
	// Partial lets a number match inside a longer one: 4711 then finds 147110.
	Partial bool
	// SkipBlindCopies ignores the BCC header, which consumers do not get.
	SkipBlindCopies bool
	// Formats lets a term match the JSON form of binary bodies. It may be nil.
	Formats *bodies.Formats
	// Normalized compares texts after Unicode normalisation, and also without a URL's escapes.
	Normalized bool
	// Whole matches only whole words: see [bodies.IsWhole].
	Whole bool

	loose bool // see [bodies.Decoder.Loose]
}

// Term is a compiled search term. The zero Term matches every message.
type Term struct {
	options Options
	words   []word // longest first, because that is usually the rarest
	inKeys  []word // the same with dots for slashes, as routing keys store MQTT topics

	missing int // the word that the last rejected message lacked; the next is probably alike
	decoder bodies.Decoder
	folded  []byte
	path    []byte // of the current header
	number  []byte // the current header's value as text

	// The state of the current message.
	seen    uint64 // a bit for each word
	inValue bool   // a word was seen outside of names
	report  bool   // matches is wanted
	matches []logquery.Match
	failure string // why its body could not be decoded
}

// Any returns a term that matches every message.
func Any(options Options) *Term {
	return &Term{options: options, decoder: bodies.Decoder{Formats: options.Formats, Normalizes: options.Normalized, Loose: options.loose}}
}

// Compile parses a term.
func Compile(text string, options Options) (*Term, error) {
	if len(text) > maxTerm {
		return nil, errTooLong
	}
	words := strings.Fields(text)
	if phrase := Unquote(text); len(phrase) < len(strings.TrimSpace(text)) {
		words = []string{phrase}
	}
	if len(words) > maxWords {
		return nil, fmt.Errorf("the search text has more than %d words; put it in double quotes to search for a phrase", maxWords)
	}
	return CompilePhrases(words, options)
}

var errTooLong = fmt.Errorf("the search text is longer than %d bytes", maxTerm)

// Unquote removes the white space around a text, and the double quotes that make it a phrase.
func Unquote(text string) string {
	text = strings.TrimSpace(text)
	if len(text) > 2 && text[0] == '"' && strings.IndexByte(text[1:], '"') == len(text)-2 {
		return text[1 : len(text)-1]
	}
	return text
}

// CompilePhrases returns a term that needs each of some words or phrases.
func CompilePhrases(phrases []string, options Options) (*Term, error) {
	switch {
	case len(phrases) == 0 || slices.Contains(phrases, ""):
		return nil, errors.New("the search text is empty")
	case len(phrases) > maxWords:
		return nil, fmt.Errorf("the search text has more than %d words or phrases", maxWords)
	case len(strings.Join(phrases, "")) > maxTerm:
		return nil, errTooLong
	}
	t := Any(options)
	for _, text := range slices.SortedStableFunc(slices.Values(phrases), func(a, b string) int { return cmp.Compare(len(b), len(a)) }) {
		if options.Normalized {
			text = string(bodies.AppendNormal(nil, []byte(text)))
		}
		w, inKey := options.word(text), options.word(strings.ReplaceAll(text, "/", "."))
		if options.Whole {
			w.joiners, inKey.joiners = bodies.Joiners, bodies.KeyJoiners
		}
		t.words, t.inKeys = append(t.words, w), append(t.inKeys, inKey)
	}
	return t, nil
}

func (o *Options) word(text string) word {
	w := newWord(text, o.Partial)
	if loose := bodies.Loosen([]byte(text)); o.loose && len(loose) > 0 {
		anchor := w.anchor // it has no accented letter, which a text may spell in Latin-1
		w = newWord(string(loose), o.Partial)
		w.anchor = anchor
	}
	return w
}

// Widened returns a term that finds all that t finds, and also its words apart from each other, inside longer ones, and in similar spellings.
func (t *Term) Widened() *Term {
	var words []string
	for i := range t.words {
		words = append(words, strings.Fields(string(t.words[i].text))...)
	}
	options := t.options
	options.Whole, options.Partial, options.loose = false, true, options.Normalized
	if wide, err := CompilePhrases(words[:min(len(words), maxWords)], options); err == nil {
		return wide
	}
	return t.Clone()
}

// In reports whether a message with these record flags matches.
func (t *Term) In(p *segment.Publish, flags segment.Flags) bool {
	return len(t.words) == 0 || t.search(p, flags, false)
}

// InOtherFields reports whether the properties have all words where In does not look: in the names of headers, or in a property such as
// the content type.
func (t *Term) InOtherFields(p *segment.Publish) bool {
	var header amqp.Header
	for i := range t.words {
		w := &t.words[i]
		if !t.mayBeIn(w, p.Header) || header.Parse(p.Header) != nil {
			return false
		}
		has := func(text []byte) bool {
			return t.decoder.AnyReading(text, func(reading []byte) bool {
				_, end := w.find(reading, false, &t.folded)
				return end > 0
			})
		}
		table, _ := header.Headers()
		if !slices.ContainsFunc(otherProperties, func(p amqp.Property) bool { return has(header.Shortstr(p)) }) && !anyName(amqp.Value{Type: 'F', Data: table}, 0, has) {
			return false
		}
	}
	return len(t.words) > 0
}

// Matches returns the first places where a message matches, or nil if it does not.
func (t *Term) Matches(p *segment.Publish, flags segment.Flags) []logquery.Match {
	if len(t.words) == 0 {
		return t.summary(p)
	}
	if !t.search(p, flags, true) {
		return nil
	}
	return t.matches
}

// summary stands in for the matches of the zero Term: a message's id and the start of its body.
func (t *Term) summary(p *segment.Publish) []logquery.Match {
	var id []byte
	if header, err := amqp.ParseHeader(p.Header); err == nil {
		id = header.Shortstr(amqp.PropertyMessageID)
	}
	start := excerpt("body", nil, t.Body(p).Data, 0, 0, 2*margin)
	return slices.DeleteFunc([]logquery.Match{{Field: "message_id", After: oneLine(id)}, start}, func(m logquery.Match) bool { return m.After == "" })
}

// Body returns a message's body as it is searched: see [bodies.Decoder.Decode]. It is valid until the next call of any method.
func (t *Term) Body(p *segment.Publish) bodies.Body {
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return bodies.Body{Data: p.Body}
	}
	return t.decoder.Decode(&header, p.Body)
}

// Failure says why the body of the last message could not be decoded. It is empty if it could.
func (t *Term) Failure() string { return t.failure }

func (t *Term) search(p *segment.Publish, flags segment.Flags, report bool) bool {
	t.failure = ""
	header, err := amqp.ParseHeader(p.Header)
	if err != nil {
		return false
	}
	body := t.decoder.Decode(&header, p.Body)
	t.failure = body.Unread
	if !body.FromBinary && len(body.Data) <= bodies.DefaultLimit && !t.mayMatch(p, flags, &header, body.Data) {
		return false
	}
	return t.searchFields(p, flags, &header, &body, report)
}

// searchFields is the search without any shortcut.
func (t *Term) searchFields(p *segment.Publish, flags segment.Flags, header *amqp.Header, body *bodies.Body, report bool) bool {
	t.seen, t.inValue, t.report, t.matches = 0, false, report, nil
	t.properties(header)
	t.headers(header, flags)
	exchange, key := amqp.Keys(p.Keys).Split()
	t.name(exchange)
	inKey := t.inKeys
	if bytes.IndexByte(key, '/') >= 0 {
		inKey = t.words
	} else if t.options.Whole {
		if topic := routingkey.Topic(header, flags, key); topic != nil { // a dot in a topic's level separates no words
			inKey, key = t.words, topic
		}
	}
	t.value(inKey, "routing_key", nil, key)
	t.decoder.Holds(body, t.reader(t.words, "body", nil))
	t.failure = body.Unread
	return t.complete()
}

func (t *Term) contains(w *word, text []byte) bool {
	return t.decoder.AnyReading(text, func(reading []byte) bool {
		_, end := w.find(reading, true, &t.folded)
		return end > 0
	})
}

func (t *Term) complete() bool { return t.inValue && t.seen == 1<<len(t.words)-1 }

// name searches a header's or an exchange's name.
func (t *Term) name(name []byte) {
	if len(t.words) == 1 { // a name alone is no match
		return
	}
	for i := range t.words {
		if _, end := t.words[i].find(name, false, &t.folded); end > 0 {
			t.seen |= 1 << i
		}
	}
}

// value searches one value of the message.
func (t *Term) value(words []word, field string, name, value []byte) {
	t.decoder.AnyReading(value, t.reader(words, field, name))
}

// reader returns a function that searches the readings of one value, and reports when no more are needed.
func (t *Term) reader(words []word, field string, name []byte) func([]byte) bool {
	var found uint64
	return func(reading []byte) bool {
		if len(reading) > 0 && (t.report || !t.complete()) {
			found = t.reading(words, found, field, name, reading)
		}
		return found == 1<<len(words)-1 || !t.report && t.complete()
	}
}

// reading searches a text for the words whose bits are not in found, and returns found with their bits.
func (t *Term) reading(words []word, found uint64, field string, name, value []byte) uint64 {
	shownFrom, shownTo := 0, 0 // the excerpt of the last match in this value
	for i := range words {
		if found&(1<<i) != 0 {
			continue
		}
		w, text := &words[i], value
		start, end := w.find(value, false, &t.folded)
		if end == 0 && w.binary != nil && field != "body" && bytes.Equal(value, w.binary) {
			text = hex.AppendEncode(nil, value)
			end = len(text)
		}
		if end == 0 {
			continue
		}
		isNew := t.seen&(1<<i) == 0
		t.seen, t.inValue, found = t.seen|1<<i, true, found|1<<i
		if t.report && len(t.matches) < maxMatches && (shownTo == 0 || isNew && (start < shownFrom || end > shownTo)) {
			t.matches = append(t.matches, NewMatch(field, name, text, start, end))
			shownFrom, shownTo = start-margin, end+margin
		}
	}
	return found
}

// NewMatch describes value[start:end] in its context.
func NewMatch(field string, name, value []byte, start, end int) logquery.Match {
	return excerpt(field, name, value, start, end, margin)
}

func excerpt(field string, name, value []byte, start, end, margin int) logquery.Match {
	from, to := max(0, start-margin), min(end+margin, len(value))
	for from > 0 && from < start && !utf8.RuneStart(value[from]) {
		from++
	}
	for to < len(value) && to > end && !utf8.RuneStart(value[to]) {
		to--
	}
	m := logquery.Match{Field: field, Name: oneLine(name), Before: oneLine(value[from:start]), Text: oneLine(value[start:end]), After: oneLine(value[end:to])}
	if from > 0 {
		m.Before = "…" + m.Before
	}
	if to < len(value) {
		m.After += "…"
	}
	return m
}

// oneLine returns valid UTF-8 without line breaks.
func oneLine(text []byte) string {
	return strings.Map(func(c rune) rune {
		if c == '\n' || c == '\r' || c == '\t' {
			return ' '
		}
		return c
	}, string(text))
}
