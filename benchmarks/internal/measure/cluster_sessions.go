package measure

import (
	"context"
	"errors"
	"fmt"
	"io"
	"sync"
	"time"

	"github.com/millrace-mq/millrace/benchmarks/internal/lab"
	"github.com/millrace-mq/millrace/benchmarks/scorecard"
	"github.com/millrace-mq/millrace/internal/dev/mqtttest"
	"github.com/millrace-mq/millrace/internal/dev/proc"
	"github.com/millrace-mq/millrace/internal/wire/mqtt"
)

const (
	sessionRounds  = 7   // unless -failovers is given
	sessionsAtOnce = 200 // devices that connect at the same time
)

// measureSessions compares the fail-over of a cluster before and after it has got many persistent MQTT sessions.
func (b *failoverBench) measureSessions(ctx context.Context, t *trial) error {
	rounds := sessionRounds
	if t.flags.given["failovers"] {
		rounds = b.rounds
	}
	t.sheet.Table(fmt.Sprintf("From kill -9 of the leader, in %d rounds", rounds),
		"persistent MQTT sessions", "first confirm, median", "max", "first resumed session, median")
	var medians []time.Duration
	err := t.brokers.withMQTT().withCluster(ctx, nil, func(c *cluster, _ *proc.Node) error {
		p := &publisher{nodes: c.nodes}
		for _, sessions := range []int{1, b.sessions} {
			if err := c.addSessions(ctx, sessions); err != nil {
				return fmt.Errorf("add %d sessions: %w", sessions, err)
			}
			var confirms, resumes []time.Duration
			for round := range rounds {
				confirm, resume, err := c.failOverSession(ctx, p, sessions-1)
				if err != nil {
					return fmt.Errorf("%d sessions, round %d: %w", sessions, round+1, err)
				}
				fmt.Fprintf(t.progress, "sessions: %d, fail-over %d: confirm after %s, session after %s\n", sessions, round+1, seconds(confirm), seconds(resume))
				confirms, resumes = append(confirms, confirm), append(resumes, resume)
			}
			median := scorecard.Percentile(confirms, 50)
			t.sheet.Row(fmt.Sprint(sessions), seconds(median), seconds(scorecard.Percentile(confirms, 100)), seconds(scorecard.Percentile(resumes, 50)))
			medians = append(medians, median)
		}
		return nil
	})
	if err == nil {
		t.sheet.Target(medians[1] <= 2*medians[0], "the first confirm takes %.1f times as long as in an empty cluster; the target is at most 2",
			medians[1].Seconds()/medians[0].Seconds())
	}
	return err
}

// addSessions leaves the sessions of the devices 0 to count-1, each with one subscription.
func (c *cluster) addSessions(ctx context.Context, count int) error {
	leader, err := c.nodes.AwaitReady(ctx)
	if err != nil {
		return err
	}
	ctx, fail := context.WithCancelCause(ctx)
	defer fail(nil)
	var devices sync.WaitGroup
	for first := range sessionsAtOnce {
		devices.Go(func() {
			for device := first; device < count && ctx.Err() == nil; device += sessionsAtOnce {
				if _, err := visitSession(leader.MQTT, device); err != nil {
					fail(err)
				}
			}
		})
	}
	devices.Wait()
	return context.Cause(ctx)
}

// failOverSession kills the leader, and returns the times until the first confirm and until a device has resumed its session. It then
// starts the node again.
func (c *cluster) failOverSession(ctx context.Context, p *publisher, device int) (confirm, resume time.Duration, err error) {
	killed, confirm, err := c.killLeader(ctx, p)
	if err != nil {
		return 0, 0, err
	}
	confirmed, present := time.Now(), false
	err = c.nodes.Await(ctx, func() (err error) {
		present, err = visitSession(p.node().MQTT, device)
		return err
	})
	if err == nil && !present {
		err = fmt.Errorf("%w: the session of device %d is gone", lab.ErrMessages, device)
	}
	resume = confirm + time.Since(confirmed)
	return confirm, resume, errors.Join(err, killed.Start())
}

// visitSession connects a device with a persistent session, subscribes if that is new, and disconnects.
func visitSession(address string, device int) (present bool, err error) {
	name := fmt.Sprint("device-", device)
	c, present, err := dialDevice(address, name, proc.ClusterTimeout, mqtttest.Stored)
	if err != nil {
		return false, err
	}
	defer c.Close()
	if !present {
		if err := subscribeDevice(c, name+"/commands"); err != nil {
			return false, err
		}
	}
	if err := c.Write(mqtt.AppendDisconnect(nil, c.Version, &mqtt.Disconnect{})); err != nil {
		return false, err
	}
	_, err = io.Copy(io.Discard, c.Socket) // if the broker closes first, our port is free at once
	return present, err
}

// dialDevice connects an MQTT 3.1.1 client as guest, and reports whether the broker had its session.
func dialDevice(address, id string, timeout time.Duration, options ...mqtttest.Option) (c *mqtttest.Conn, present bool, err error) {
	if c, err = mqtttest.Dial(address, mqtt.V311, timeout); err != nil {
		return nil, false, err
	}
	answer, err := c.Handshake(id, append(options, mqtttest.Login("guest", "guest"))...)
	if err == nil && answer.Code != mqtt.Success {
		err = fmt.Errorf("%s is refused: %v", id, answer.Code)
	}
	if err != nil {
		c.Close()
		return nil, false, err
	}
	return c, answer.SessionPresent, nil
}

// subscribeDevice subscribes at QoS 1 to a topic that has no messages.
func subscribeDevice(c *mqtttest.Conn, topic string) error {
	if err := c.Write(c.SubscribePacket(mqtttest.Filter(topic, 1))); err != nil {
		return err
	}
	p, err := c.Read()
	if err != nil {
		return err
	}
	answer, err := mqtt.ParseSuback(p, c.Version)
	if err == nil && (len(answer.Codes) != 1 || answer.Codes[0] != 1) {
		err = fmt.Errorf("the subscription to %s is refused: %v", topic, answer.Codes)
	}
	return err
}
