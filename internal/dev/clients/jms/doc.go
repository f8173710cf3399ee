// Package jms has a test that replays what Apache Qpid JMS sent to the broker, and compares the broker's answers with those that the
// client accepted. The test needs no Java.
//
// Each file in testdata is the transcript of one method of Scenarios.java. To record them again, unpack a release of Qpid JMS and run
//
//	make test PKG=./internal/dev/clients/jms ARGS="-jms.classpath '/path/to/apache-qpid-jms/lib/*'"
//
// A proxy then writes down the frames between Java and a new broker, and a transcript is saved if its scenario succeeds.
//
// # Transcripts
//
// Package transcript describes the format and the replay. A line is a frame, and the broker's frames must keep their order within a link.
// The client's lines encode to exactly the bytes that it sent.
//
//	7  "text"  :symbol  b"binary"     uint, string, symbol, binary
//	int(-1)  ubyte(2)  double(2.5)    the other numbers
//	[a b]  {key=value}  <:a :b>       list, map, array of symbols
//	attach(name="n" handle=0)         a described list, without its null fields
//	data(b"abc")  described(:d "v")   other described values
//	+[a b]  +header(durable=true)     the 32-bit encoding where the 8-bit one would do
//	timestamp(@+25)                   25 ms after the scenario began
//	${1}                              the first transaction id or random name that the broker generated
//
// The broker's lines lack the fields that are false or depend on timing or the build, and have one disposition for each delivery.
package jms
