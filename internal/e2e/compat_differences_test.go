package e2e_test

import (
	"fmt"
	"os"
	"path"
	"strings"
	"testing"
)

// difference describes scenarios in which Millrace deliberately differs from
// RabbitMQ 3.10. `make compat` expects them to fail on RabbitMQ.
type difference struct {
	scenario string // path.Match pattern: package, test and subtests down to the failing one
	clause   string
	reason   string
}

func (d difference) covers(scenario string) bool {
	match, err := path.Match(d.scenario, scenario)
	return match && err == nil
}

// differences is the authoritative list of differences from RabbitMQ 3.10 that
// scenarios can observe. docs/compatibility.md documents it.
var differences = []difference{
	{"e2e/TestMessageExpiresBehindOthers", "TTL-02", "a message expires when its time is over, also behind one that stays; RabbitMQ looks at the head only"},
	{"e2e/TestPolicyExpiresWhatIsInTheQueueAlready", "POL-04", "a TTL of a policy holds for what is in the queue already; RabbitMQ gives it to what comes after"},
	{"e2e/TestRecentHistory", "EXCH-01", "an exchange that is bound is told the last messages oldest first, like a queue; RabbitMQ tells it newest first"},
	{"e2e/TestDeathsOfAPublisherDoNotCount", "DLX-09", "the x-death of a publisher does not count when the message dies, as in RabbitMQ 4; 3.10 goes on counting from it"},
	{"e2e/TestUnknownDeliveryModeIsTransient", "PUB-08", "a message with a delivery mode that does not exist, 7 say, is transient, as in RabbitMQ 4; 3.10 closes the channel"},
	{"e2e/TestWhatIsSaidOfAMessageOfAStreamOnlyGivesCredit", "STR-05", "basic.nack and basic.reject of a message of a stream give credit, as basic.ack does; RabbitMQ 3.10 answers with 540"},
	{"amqp091/TestServerSaysWhatItIs", "CONN-02", "each broker tells its own name, version and cluster"},
	{"amqp091/TestProtocolHeaders/0-8", "HDR-01", "of the headers of AMQP 0-8, `AMQP 1 1 8 0` is not served, as in RabbitMQ 4"},
	{"amqp091/TestFramesAreSmallBeforeTheTuning", "WIRE-03", "frames may have 8192 bytes before tune-ok, as in RabbitMQ 4; 4096 in 3.10"},
	{"amqp091/TestLogin/authorisation_identity", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/too_*_parts", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/nothing", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/amqplain_without_a_password", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/amqplain_that_is_no_table", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/mechanism_not_offered", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestLogin/no_mechanism", "CONN-07", "a login that cannot be read is answered with 403; RabbitMQ hangs up"},
	{"amqp091/TestTuning/no_*_limit", "CONN-12", "a refused tune-ok is answered with 530; RabbitMQ hangs up"},
	{"amqp091/TestTuning/more_channels", "CONN-12", "a refused tune-ok is answered with 530; RabbitMQ hangs up"},
	{"amqp091/TestTuning/larger_frames", "CONN-12", "a refused tune-ok is answered with 530; RabbitMQ hangs up"},
	{"amqp091/TestTuning/small_frames", "CONN-12", "a refused tune-ok is answered with 530; RabbitMQ hangs up"},
	{"amqp091/TestMethodsOutOfOrderEndTheHandshake/channel_before_open", "CONN-09", "nothing is said before open-ok; RabbitMQ answers what comes after tune-ok"},
	{"amqp091/TestMethodsOutOfOrderEndTheHandshake/tune-ok_twice", "CONN-09", "nothing is said before open-ok; RabbitMQ answers what comes after tune-ok"},
	{"amqp091/TestMethodsOutOfOrderEndTheHandshake/new_secret_before_open", "CONN-09", "nothing is said before open-ok; RabbitMQ answers what comes after tune-ok"},
	{"amqp091/TestCloseDuringTheHandshakeIsAnswered", "CONN-09", "a close during the handshake is answered; RabbitMQ hangs up"},
	{"amqp091/TestChannelMayBeOpenedRightBehindItsClose", "ERR-06", "channel.open may follow channel.close at once; RabbitMQ 3.10 may not have cleaned up yet"},
	{"amqp091/TestRepliesComeInTheOrderOfTheRequests", "CHAN-05", "answers are never swapped; RabbitMQ's consume-ok may come behind later answers"},
	{"amqp091/TestAnswerToACancelIsIgnored", "CONS-07", "basic.cancel-ok is ignored; RabbitMQ closes the connection"},
	{"amqp091/TestNamesMayComeWithLineBreaks/used:_*", "EXCH-05", "a name with line breaks counts without them wherever it is used; RabbitMQ 3.10 takes them out of declarations, bindings and deletions"},
	{"amqp091/TestRefusals/exchange_of_*_type", "EXCH-02", "an unknown exchange type costs the channel, as in RabbitMQ 4; 3.10 closes the connection"},
	{"amqp091/TestSilentMethodsStillFail/exchange.declare", "EXCH-02", "an unknown exchange type costs the channel, as in RabbitMQ 4; 3.10 closes the connection"},
	{"amqp091/TestRefusals/credit", "CHAN-07", "basic.credit is unknown, as in RabbitMQ 4"},
	{"amqp091/TestSingleActiveConsumerAndTheOthers", "SAC-05", "the next consumer takes over at once; in RabbitMQ 3.10 it waits for another message, and the queue may crash"},
	{"amqp091/TestLargeReturnsAndRepliesComeInOrder", "REPLY-03", "direct replies are counted like other deliveries; in RabbitMQ each has the delivery tag 1"},
	{"amqp091/TestTranscripts/consumer-timeout", "CONS-12", "x-consumer-timeout is a queue's, as in RabbitMQ 4; 3.10 has one for all"},
	{"amqp091/TestTranscripts/quorum", "QQ-02", "x-delivery-count comes with redeliveries and does not count nacks, as in RabbitMQ 4; 3.10 has it on the first delivery too, and counts all returns"},
	{"amqp091/TestRefusedTransactionHasNoEffect", "TX-04", "a transaction that a queue refuses has no effect; RabbitMQ applies the rest"},
	{"amqp091/TestTransactionRoutesWhenItPublishes", "TX-06", "a transaction routes when it publishes, as in RabbitMQ 4; 3.10 routes at the commit"},
	{"amqp091/TestMethodsBehindACommitWaitForIt", "TX-07", "methods behind a commit wait for it; RabbitMQ 3.10 answers with 504"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/*body_longer_than_*", "WIRE-04", "a body longer than declared is refused, as in RabbitMQ 4; 3.10 takes the surplus"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/body_of_*", "WIRE-15", "a body over 512 MiB is refused when it is announced, as in RabbitMQ 4"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/exchange_that_is_not_UTF-8", "WIRE-13", "an exchange that is not UTF-8 is refused in a publish too; there RabbitMQ says that it is missing"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/flags_of_*", "WIRE-08", "flags of properties that do not exist are refused; RabbitMQ looks when it must"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/*propert*", "WIRE-05", "properties that cannot be read are a frame error; RabbitMQ answers 541"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/header*_the_frame", "WIRE-05", "properties that cannot be read are a frame error; RabbitMQ answers 541"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/header_without_flags", "WIRE-05", "properties that cannot be read are a frame error; RabbitMQ answers 541"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/value_*", "WIRE-14", "a table that cannot be read is a syntax error; RabbitMQ hangs up"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/array_longer_than_its_table", "WIRE-14", "a table that cannot be read is a syntax error; RabbitMQ hangs up"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/table_nested_200_times", "WIRE-10", "tables are read to a depth of 64"},
	{"amqp091/TestMalformedInputEndsItsConnectionOnly/unknown_*", "CHAN-07", "an unknown method is a 503; RabbitMQ hangs up"},
}

// docs/compatibility.md must contain the table of differences.
func TestDifferencesAreDocumented(t *testing.T) {
	const page, heading = "../../docs/compatibility.md", "## Differences from RabbitMQ 3.10\n"
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	_, section, found := strings.Cut(string(text), heading)
	if !found {
		t.Fatalf("%s has no section %q", page, heading)
	}
	section, _, _ = strings.Cut(section, "\n## ")
	var want strings.Builder
	want.WriteString("| clause | Millrace, and RabbitMQ | scenario |\n| --- | --- | --- |\n")
	for _, d := range differences {
		fmt.Fprintf(&want, "| %s | %s | `%s` |\n", d.clause, d.reason, d.scenario)
	}
	if !strings.Contains(section, want.String()) {
		t.Errorf("the section %q of %s does not show the table of differences, which is\n\n%s", strings.TrimSpace(heading), page, &want)
	}
}
