package e2e_test

import (
	"fmt"
	"os"
	"path"
	"slices"
	"strings"
	"testing"

	"github.com/millrace-mq/millrace/internal/dev/proc"
)

// difference describes scenarios in which Millrace deliberately differs from
// RabbitMQ. TestScenariosOnRabbitMQ expects them to fail on RabbitMQ.
type difference struct {
	when     occurrence
	scenario string // path.Match pattern: package, test and subtests down to the failing one
	clause   string
	reason   string
}

// occurrence says on which versions of RabbitMQ a difference shows.
type occurrence int

const (
	in3       occurrence = 1 << iota // checked with 3.10
	in4                              // checked with 4.2
	sometimes                        // depends on timing, so the scenario may also pass
)

func (o occurrence) String() string {
	text := map[occurrence]string{in3: "3.10", in4: "4.2", in3 | in4: "both"}[o&^sometimes]
	if o&sometimes != 0 {
		text += ", sometimes"
	}
	return text
}

// isRabbitMQ3 reports whether the RabbitMQ installed in home is older than 4.0.
func isRabbitMQ3(home string) bool { return strings.HasPrefix(proc.RabbitMQVersion(home), "3.") }

// differencesFrom returns the differences from the RabbitMQ installed in home.
func differencesFrom(home string) []difference {
	version := in4
	if isRabbitMQ3(home) {
		version = in3
	}
	return slices.DeleteFunc(slices.Clone(differences), func(d difference) bool { return d.when&version == 0 })
}

func (d difference) covers(scenario string) bool {
	match, err := path.Match(d.scenario, scenario)
	return match && err == nil
}

// differences is the authoritative list of differences from RabbitMQ that
// scenarios can observe. docs/spec/conformance.md documents it.
var differences = []difference{
	{in3 | in4, "e2e/TestMessageExpiresBehindOthers", "TTL-02", "a message expires at any position in the queue; RabbitMQ checks only the head"},
	{in3 | in4, "e2e/TestPolicyLengthensTheTTLOfQueuedMessages", "POL-04", "a policy's longer TTL also applies to messages that are already queued; in RabbitMQ they keep the shorter one"},
	{in3 | in4, "e2e/TestRecentHistory", "EXCH-01", "a newly bound exchange gets recent history oldest first, like a queue; RabbitMQ sends it newest first"},
	{in3, "e2e/TestDeathsOfAPublisherDoNotCount", "DLX-09", "a publisher's x-death is ignored when dead-lettering, as in RabbitMQ 4; 3.10 continues its counts"},
	{in3, "e2e/TestUnknownDeliveryModeIsTransient", "PUB-08", "an unknown delivery mode is transient, as in RabbitMQ 4; 3.10 closes the channel"},
	{in3, "e2e/TestWhatIsSaidOfAMessageOfAStreamOnlyGivesCredit", "STR-05", "on a stream, basic.nack and basic.reject act like basic.ack; RabbitMQ 3.10 replies with 540"},
	{in3 | in4, "amqp091/TestServerSaysWhatItIs", "CONN-02", "each broker reports its own name, version and cluster"},
	{in3 | in4, "amqp091/TestFramesAreSmallBeforeTheTuning", "WIRE-03", "before tune-ok, frames over 8192 bytes get connection.close; RabbitMQ 3.10 allows 4096, and 4.2 closes the socket"},
	{in3 | in4, "amqp091/TestLogin/authorisation_identity", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/too_*_parts", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/nothing", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/amqplain_without_a_password", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/amqplain_that_is_no_table", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/mechanism_not_offered", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestLogin/no_mechanism", "CONN-07", "a malformed login gets 403; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestTuning/no_*_limit", "CONN-12", "an invalid tune-ok gets 530; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestTuning/more_channels", "CONN-12", "an invalid tune-ok gets 530; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestTuning/larger_frames", "CONN-12", "an invalid tune-ok gets 530; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestTuning/small_frames", "CONN-12", "an invalid tune-ok gets 530; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestMethodsOutOfOrderEndTheHandshake/channel_before_open", "CONN-09", "an out-of-order method before open-ok gets no reply; RabbitMQ replies once it has tune-ok"},
	{in3 | in4, "amqp091/TestMethodsOutOfOrderEndTheHandshake/tune-ok_twice", "CONN-09", "an out-of-order method before open-ok gets no reply; RabbitMQ replies once it has tune-ok"},
	{in3 | in4, "amqp091/TestMethodsOutOfOrderEndTheHandshake/new_secret_before_open", "CONN-09", "an out-of-order method before open-ok gets no reply; RabbitMQ replies once it has tune-ok"},
	{in3 | in4, "amqp091/TestCloseDuringTheHandshakeIsAnswered", "CONN-09", "connection.close during the handshake gets close-ok; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestChannelMayBeOpenedRightBehindItsClose", "ERR-06", "channel.open may follow channel.close at once; RabbitMQ may not have cleaned up yet"},
	{in3 | in4, "amqp091/TestRepliesComeInTheOrderOfTheRequests", "CHAN-05", "replies keep their order; RabbitMQ may send consume-ok after later replies"},
	{in3 | in4, "amqp091/TestAnswerToACancelIsIgnored", "CONS-07", "basic.cancel-ok is ignored; RabbitMQ closes the connection"},
	{in3 | in4, "amqp091/TestNamesMayComeWithLineBreaks/used:_*", "EXCH-05", "line breaks are stripped from names everywhere; RabbitMQ strips them only in declarations, bindings and deletions"},
	{in3 | in4, "amqp091/TestRefusals/exchange_of_*_type", "EXCH-02", "an unknown exchange type closes the channel; RabbitMQ 3.10 closes the connection, and 4.2 has another text for an empty type"},
	{in3, "amqp091/TestSilentMethodsStillFail/exchange.declare", "EXCH-02", "an unknown exchange type closes the channel, as in RabbitMQ 4; 3.10 closes the connection"},
	{in3, "amqp091/TestRefusals/credit", "CHAN-07", "basic.credit is unknown, as in RabbitMQ 4"},
	{in3, "amqp091/TestSingleActiveConsumerAndTheOthers", "SAC-05", "the next consumer takes over at once; in RabbitMQ 3.10 it waits for another message, and the queue may crash"},
	{in3, "amqp091/TestLargeReturnsAndRepliesComeInOrder", "REPLY-03", "direct replies get ordinary delivery tags; RabbitMQ 3.10 always uses 1"},
	{in3 | in4, "amqp091/TestTranscripts/consumer-timeout", "CONS-12", "a queue's x-consumer-timeout is enforced promptly; RabbitMQ 3.10 has one timeout for all queues, and 4.2 does not close the channel within 5 s"},
	{in3 | in4, "amqp091/TestTranscripts/quorum", "QQ-02", "x-delivery-count is set on redeliveries and ignores nacks, as in RabbitMQ 4.3; 3.10 and 4.2 count all returns, and 3.10 also sets it on the first delivery"},
	{in3 | in4, "amqp091/TestRefusedTransactionHasNoEffect", "TX-04", "if a queue rejects a message, the transaction has no effect; RabbitMQ commits the rest"},
	{in3, "amqp091/TestTransactionRoutesWhenItPublishes", "TX-06", "a transaction routes at publish time, as in RabbitMQ 4; 3.10 routes at commit"},
	{in3 | in4, "amqp091/TestMethodsBehindACommitWaitForIt", "TX-07", "methods sent after a commit wait for it; RabbitMQ closes the connection"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/*body_longer_than_*", "WIRE-04", "a body longer than declared is rejected immediately; RabbitMQ waits for more"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/body_of_*", "WIRE-15", "a body over 512 MiB is rejected at its header; RabbitMQ waits for the body"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/exchange_that_is_not_UTF-8", "WIRE-13", "publishing to an exchange name that is not UTF-8 is a frame error; RabbitMQ reports it as not found"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/flags_of_*", "WIRE-08", "unknown property flags are rejected; RabbitMQ checks them only when it decodes the properties"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/*propert*", "WIRE-05", "malformed properties are a frame error; RabbitMQ replies with 541"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/header*_the_frame", "WIRE-05", "malformed properties are a frame error; RabbitMQ replies with 541"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/header_without_flags", "WIRE-05", "malformed properties are a frame error; RabbitMQ replies with 541"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/value_*", "WIRE-14", "a malformed table is a syntax error; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/array_longer_than_its_table", "WIRE-14", "a malformed table is a syntax error; RabbitMQ closes the socket"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/table_nested_200_times", "WIRE-10", "tables may be nested at most 64 deep"},
	{in3 | in4, "amqp091/TestMalformedInputEndsItsConnectionOnly/unknown_*", "CHAN-07", "an unknown method gets 503; RabbitMQ closes the socket"},
	{in4, "amqp091/TestTuning/less", "CONN-12", "a client may ask for frames of 4096 bytes; RabbitMQ 4 requires 8192"},
	{in4, "amqp091/TestContentComesBackAsItWent/*_frames_of_4096", "CONN-12", "a client may ask for frames of 4096 bytes; RabbitMQ 4 requires 8192"},
	{in4, "amqp091/TestNoFrameIsLargerThanAgreed", "CONN-12", "a client may ask for frames of 4096 bytes; RabbitMQ 4 requires 8192"},
	{in4, "amqp091/TestHeaderFrameIsNeverSplit", "CONN-12", "a client may ask for frames of 4096 bytes; RabbitMQ 4 requires 8192"},
	{in4, "e2e/TestSmallerLimitsOfTheClientHold", "CONN-12", "a client may ask for frames of 4096 bytes; RabbitMQ 4 requires 8192"},
	{in4, "amqp091/TestClientOfAnOldVersionIsServed", "HDR-01", "Python's amqplib, which speaks AMQP 0-8, can connect; RabbitMQ 4 closes the socket"},
	{in4, "amqp091/TestProtocolHeaders/0-8_of_its_text", "HDR-01", "Python's amqplib, which speaks AMQP 0-8, can connect; RabbitMQ 4 closes the socket"},
	{in3, "e2e/TestStrangerIsToldTheProtocolVersion/*", "HDR-04", "an unknown protocol header gets the 1.0 header, as in RabbitMQ 4; 3.10 replies with that of 0-9-1"},
	{in4, "amqp091/TestDeathTellsItsFieldsInOneOrder", "DLX-06", "`original-expiration` is the last field of an x-death entry; RabbitMQ 4 puts it first"},
	{in4 | sometimes, "amqp091/TestExclusiveNameIsFreeWhenTheCloseIsAnswered", "ERR-08", "exclusive queues are deleted before close-ok; in RabbitMQ 4 they may outlast it"},
	{in4 | sometimes, "amqp091/TestTranscripts/exclusive", "ERR-08", "exclusive queues are deleted before close-ok; in RabbitMQ 4 they may outlast it"},
	{in4 | sometimes, "e2e/TestConnectionCloseIsAnsweredAfterTheCleanUp", "ERR-08", "exclusive queues are deleted before close-ok; in RabbitMQ 4 they may outlast it"},
	{in4 | sometimes, "e2e/TestExclusiveQueueGoesWithItsConnection/*", "QUEUE-10", "a publish to an exclusive queue that is being deleted is confirmed; on RabbitMQ 4 it may fail"},
	{in4 | sometimes, "e2e/TestRepliesToAGoneRequesterAreUnroutable", "REPLY-04", "a mandatory reply to a client that has just disconnected is returned; RabbitMQ 4 may drop it"},
	{in4, "amqp091/Test*DeletedBeforeTheCommit", "TX-05", "a commit succeeds although one of its queues was deleted; RabbitMQ 4 closes the connection"},
	{in4, "e2e/TestConsumerArguments/failover", "CONS-05", "the type of `x-cancel-on-ha-failover` is checked; RabbitMQ 4 ignores that argument"},
	{in4, "e2e/TestGetFromAQuorumQueueWithASingleActiveConsumer", "SAC-04", "the reply code is the same, but RabbitMQ 4 words the text differently"},
	{in4, "e2e/TestWhatAStreamRefuses/no-ack", "STR-02", "the reply code is the same, but RabbitMQ 4 words the text differently"},
}

// docs/spec/conformance.md must contain the table of differences.
func TestDifferencesAreDocumented(t *testing.T) {
	const page, heading = "../../docs/spec/conformance.md", "## Differences from RabbitMQ\n"
	text, err := os.ReadFile(page)
	check(t, err)
	_, section, found := strings.Cut(string(text), heading)
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	rows := []string{"| clause | RabbitMQ | difference |\n| --- | --- | --- |\n"}
	for _, d := range differences {
		rows = append(rows, fmt.Sprintf("| %s | %s | %s |\n", d.clause, d.when, d.reason))
	}
	want := strings.Join(slices.Compact(rows), "") // scenarios that show the same difference share a row
	if !strings.Contains(section, want) {
		t.Errorf("the section %q of %s does not show the table of differences, which is\n\n%s", strings.TrimSpace(heading), page, want)
	}
}
