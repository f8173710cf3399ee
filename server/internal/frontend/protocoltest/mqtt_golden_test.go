package protocoltest_test

import (
	"flag"
	"fmt"
	"maps"
	"net"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

var update = flag.Bool("update", false, "rewrite the transcripts in testdata")

// A transcript in testdata has one line per client or broker action, followed by the packets that clients receive,
// indented. The -update flag writes those packets.
func TestTranscriptsOfQoS2(t *testing.T) {
	files, _ := filepath.Glob("testdata/mqtt/*.txt")
	if len(files) == 0 {
		t.Fatal("no transcripts")
	}
	for _, file := range files {
		t.Run(filepath.Base(file), func(t *testing.T) {
			t.Parallel()
			for _, v := range []mqtt.Version{mqtt.V5, mqtt.V311} {
				want, err := os.ReadFile(file)
				if err != nil {
					t.Fatal(err)
				}
				s := stage{process: startProcess(t), v: v, clients: map[string]*mqttPeer{}}
				if got := s.play(string(want)); *update && v == mqtt.V5 {
					if err := os.WriteFile(file, []byte(got), 0o600); err != nil {
						t.Fatal(err)
					}
				} else if got != string(want) {
					t.Errorf("%v goes otherwise:\n%s", v, got)
				}
			}
		})
	}
}

// stage holds the broker and the clients of a transcript.
type stage struct {
	process
	v       mqtt.Version
	clients map[string]*mqttPeer
	// ids are the packet identifiers that the broker chose. Transcripts call them a, b, c.
	ids []uint16
}

var transcriptStep = regexp.MustCompile(`(?m)^(\w.*)\n(?:\t.*\n)*`)

func (s *stage) play(transcript string) string {
	return transcriptStep.ReplaceAllStringFunc(transcript, func(step string) string {
		line, expected, _ := strings.Cut(step, "\n")
		s.act(strings.Fields(line))
		lines := []string{line}
		for _, name := range slices.Sorted(maps.Keys(s.clients)) {
			for due := strings.Count(expected, "\t"+name+" gets"); ; due-- {
				wait := silence / 3
				if due > 0 {
					wait = eventTimeout
				}
				packet, err := s.clients[name].ReadWithin(wait)
				if err != nil {
					break
				}
				lines = append(lines, fmt.Sprint("\t", name, " gets ", packet.Type, s.details(packet)))
			}
		}
		return strings.Join(lines, "\n") + "\n"
	})
}

func (s *stage) act(words []string) {
	name, verb, rest := words[0], words[1], words[2:]
	c := s.clients[name]
	switch verb {
	case "crashes":
		s.restart()
		clear(s.clients)
	case "connects":
		s.clients[name] = dial(s.T, s.MQTT, s.v)
		s.clients[name].ConnectWith(hello(s.v, name, kept, func(c *mqtt.Connect) { c.Clean = slices.Contains(rest, "afresh") }))
	case "drops": // without a DISCONNECT; the next step waits until the broker has noticed
		_ = c.Socket.(*net.TCPConn).CloseWrite()
		c.ExpectClose()
		delete(s.clients, name)
	case "subscribes":
		c.subscribe(rest[0] + ":2")
	case "PUBLISH":
		c.Send(c.PublishPacket(mqtt.Publish{Topic: []byte("t"), QoS: 2, ID: s.id(rest[0]), Payload: []byte(rest[1]), Dup: slices.Contains(rest, "again")}))
	case "PUBREC":
		c.Ack(mqtt.PUBREC, s.id(rest[0]))
	case "PUBREL":
		c.Ack(mqtt.PUBREL, s.id(rest[0]))
	case "PUBCOMP": // has no reply, so a ping confirms that the broker read it
		c.Ack(mqtt.PUBCOMP, s.id(rest[0]))
		c.Send([]byte{byte(mqtt.PINGREQ) << 4, 0})
		c.Expect(mqtt.PINGRESP)
	default:
		s.T.Fatalf("nobody %s", verb)
	}
}

func (s *stage) id(word string) uint16 {
	if n, err := strconv.ParseUint(word, 10, 16); err == nil {
		return uint16(n)
	}
	return s.ids[word[0]-'a']
}

func (s *stage) details(p mqtt.Packet) string {
	letter := func(id uint16) rune {
		if !slices.Contains(s.ids, id) {
			s.ids = append(s.ids, id)
		}
		return 'a' + rune(slices.Index(s.ids, id))
	}
	if p.Type == mqtt.PUBLISH {
		m, _ := mqtt.ParsePublish(p, s.v)
		return fmt.Sprintf(" %c %s", letter(m.ID), described(m))
	}
	a, _ := mqtt.ParseAck(p, s.v)
	if p.Type == mqtt.PUBREL {
		return fmt.Sprintf(" %c", letter(a.ID))
	}
	return fmt.Sprint(" ", a.ID)
}
