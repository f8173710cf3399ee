package snwire

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"
)

func samples() (all [][]byte) {
	for _, kind := range slices.Sorted(maps.Keys(layouts)) {
		all = append(all, Packet{Type: kind, Flags: QoS2, Code: 1, Topic: 258, ID: 772, Duration: 60, Data: "a/b"}.Append(nil))
	}
	return append(all, Packet{Type: Publish, Topic: 1, ID: 2, Data: strings.Repeat("m", 300)}.Append(nil))
}

func FuzzParse(f *testing.F) {
	for _, datagram := range samples() {
		f.Add(datagram)
		f.Add(datagram[:len(datagram)-1])
	}
	f.Fuzz(func(t *testing.T, datagram []byte) {
		if p, ok := Parse(datagram); ok {
			if again, ok := Parse(p.Append(nil)); !ok || again != p {
				t.Errorf("%+v comes back as %+v", p, again)
			}
		}
	})
}

func TestWiresharkReadsOurPackets(t *testing.T) {
	if _, err := exec.LookPath("tshark"); err != nil || testing.Short() {
		t.Skip("needs tshark")
	}
	var dump, want strings.Builder
	shown := func(n uint16) string { return strings.TrimPrefix(fmt.Sprint(n), "0") }
	for _, datagram := range samples() {
		p, _ := Parse(datagram)
		fmt.Fprintf(&dump, "000000 % x\n", datagram)
		fmt.Fprintf(&want, "%d\t%#02x\t%s\t%s\t\n", len(datagram), byte(p.Type), shown(p.Topic), shown(p.ID))
	}
	decode := exec.Command("sh", "-c", "text2pcap -q -u 1884,1884 - - | tshark -n -r - -d udp.port==1884,mqttsn -T fields "+
		"-e mqttsn.msg.len -e mqttsn.msg.type -e mqttsn.topic.id -e mqttsn.msg.id -e _ws.malformed")
	decode.Stdin = strings.NewReader(dump.String())
	if got, err := decode.Output(); err != nil || string(got) != want.String() {
		t.Errorf("%v; got\n%s\nwant\n%s", err, got, &want)
	}
}
