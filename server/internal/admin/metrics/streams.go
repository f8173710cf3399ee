package metrics

// The lag is a maximum on /metrics, and has a series for each stream on the other pages.
const (
	lagName = "rabbitmq_stream_consumer_max_offset_lag"
	lagHelp = "Highest lag of a connected stream consumer, in messages."
)

// streamColumns have the lag under a second name, so that /metrics can name the streams that are furthest behind.
var streamColumns = []column[observed]{
	{heading{"stream_consumer_metrics", lagName, lagHelp, gauge}, consumerLag},
	{heading{"millrace_queue_metrics", "millrace_stream_consumer_lag_messages", "Messages that the stream's slowest connected consumer has yet to get.", gauge}, consumerLag},
}

func consumerLag(q *observed) float64 { return float64(q.ConsumerLag) }

func streamsAmong(queues []observed) (streams []observed) {
	for i := range queues {
		if queues[i].Type == "stream" {
			streams = append(streams, queues[i])
		}
	}
	return streams
}
