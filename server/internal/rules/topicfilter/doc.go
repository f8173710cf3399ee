// Package topicfilter has the rules of MQTT's topic filters, for the front end and the bridges. It keeps no state.
//
//	topicfilter.Matches("home/+/door", []byte("home/garage/door")) // true
//	topicfilter.Join("a/+", "+/b")                                 // "+/+"
package topicfilter
