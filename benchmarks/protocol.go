package benchmarks

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"github.com/millrace-mq/millrace/benchmarks/load"
	"github.com/millrace-mq/millrace/internal/client"
)

// The values of --protocol.
const (
	protocolAMQP    = "amqp"
	protocolAMQP1   = "amqp1"
	protocolAMQP010 = "amqp010"
	protocolStream  = "stream"
	protocolMQTT    = "mqtt"
)

var protocols = []string{protocolAMQP, protocolAMQP1, protocolAMQP010, protocolStream, protocolMQTT}

// notForMQTT are the flags that only AMQP workloads take.
var notForMQTT = []string{
	"connections", "queue-name", "queue-arg", "idle-queues", "exchange", "bindings", "idle-bindings", "binding-key", "routing-key", "persistent",
	"prefetch", "ack-every", "consumer-rate", "stop-reading", "auto-ack", "prefill", "backlog", "publish-only", "consume-only", "warm-up", "workload",
	"header", "to-exchange", "from-queue",
}

// protocol holds the flags that choose the protocol.
type protocol struct {
	name       string
	qos        uint8
	streamHost string
	partitions int // of the super stream; 0 is none
}

// maxPartitions is the limit of Millrace.
const maxPartitions = 1000

func (p *protocol) declare(flags *pflag.FlagSet) {
	flags.StringVar(&p.name, "protocol", protocolAMQP, "amqp (0-9-1), amqp1 (1.0), amqp010 (0-10), stream or mqtt; with mqtt, --queues counts topics, and each consumer subscribes to one")
	flags.StringVar(&p.streamHost, "stream-address", "", "`HOST:PORT` of the stream protocol at the broker of --url, or several with commas (default: its host, with port 5552, or 5551 for TLS)")
	flags.IntVar(&p.partitions, "super-stream", 0, "with --protocol stream, use a super stream with this many `partitions`; each producer and consumer connects to the leader of each")
	flags.Uint8Var(&p.qos, "qos", 0, "MQTT QoS: 0, 1 or 2")
}

func (p *protocol) validate(flags *pflag.FlagSet) error {
	switch {
	case !slices.Contains(protocols, p.name):
		return fmt.Errorf("--protocol must be amqp, amqp1, amqp010, stream or mqtt, not %q", p.name)
	case p.name != protocolMQTT && flags.Changed("qos"):
		return withPerfTestHint(errors.New("--qos requires --protocol mqtt"), "--qos")
	case flags.Changed("super-stream") && p.name != protocolStream:
		return errors.New("--super-stream requires --protocol stream")
	case flags.Changed("super-stream") && (p.partitions < 1 || p.partitions > maxPartitions):
		return fmt.Errorf("--super-stream must be 1 to %d partitions, not %d", maxPartitions, p.partitions)
	case p.partitions > 0 && flags.Changed("queues"):
		return errors.New("--queues cannot be used with --super-stream, whose partitions are the queues")
	case p.qos > 2:
		return fmt.Errorf("--qos must be 0, 1 or 2, not %d", p.qos)
	case p.name != protocolMQTT:
		return nil
	}
	var faults []error
	flags.Visit(func(f *pflag.Flag) {
		if slices.Contains(notForMQTT, f.Name) {
			faults = append(faults, fmt.Errorf("--%s cannot be used with --protocol mqtt", f.Name))
		}
	})
	return errors.Join(faults...)
}

// adapt returns the workloads for this protocol. With all set, those that do not suit it are left out.
func (p *protocol) adapt(workloads []load.Workload, all bool) []load.Workload {
	for i := 0; i < len(workloads) && p.name == protocolMQTT; i++ {
		workloads[i].Name = fmt.Sprint("MQTT QoS ", p.qos)
		workloads[i].OverMQTT(min(p.qos, 2)) // validate reports a higher one
	}
	if p.name == protocolStream {
		if all {
			workloads = slices.DeleteFunc(workloads, func(w load.Workload) bool {
				plain := w.AMQP091()
				p.overStreams(&w)
				return !plain || w.Validate() != nil
			})
		}
		for i := range workloads {
			p.overStreams(&workloads[i])
		}
	}
	if p.name != protocolAMQP1 && p.name != protocolAMQP010 {
		return workloads
	}
	if all {
		workloads = slices.DeleteFunc(workloads, func(w load.Workload) bool { return !w.AMQP091() || w.Mode == load.ModeDeclare })
	}
	for i := range workloads {
		workloads[i].AMQP1, workloads[i].AMQP010 = p.name == protocolAMQP1, p.name == protocolAMQP010
	}
	return workloads
}

func (p *protocol) overStreams(w *load.Workload) {
	if p.partitions > 0 && p.partitions <= maxPartitions {
		w.OverSuperStream(p.partitions)
	} else {
		w.OverStreams()
	}
}

// parseURL reads the URL of a broker. For MQTT it is mqtt://user:password@host:port or mqtts://…; without a user nobody logs in.
func (p *protocol) parseURL(text string, trust client.TLS) (client.Address, error) {
	if p.name != protocolMQTT {
		return client.ParseURL(text, trust)
	}
	u, err := url.Parse(text)
	if err != nil {
		return client.Address{}, fmt.Errorf("broker's URL: %w", err)
	}
	port := map[string]string{"mqtt": "1883", "mqtts": "8883"}[u.Scheme]
	if port == "" || u.Hostname() == "" || strings.Trim(u.Path, "/") != "" {
		return client.Address{}, fmt.Errorf("invalid broker URL %q; expected mqtt://host:port or mqtts://host:port", text)
	}
	if u.Port() == "" {
		u.Host += ":" + port
	}
	u.Scheme = strings.Replace(u.Scheme, "mqtt", "amqp", 1)
	a, err := client.ParseURL(u.String(), trust)
	if u.User == nil {
		a.User, a.Password = "", ""
	}
	return a, err
}
