# Closes in the midst of traffic with bunny: ruby bunny.rb URL
require "bunny"
require "timeout"

FULL = 200 # messages on their way when a connection closes
PATIENCE = 10 # seconds that a close may take
BODY = "x" * 1000

def connect
  connection = Bunny.new(ARGV.fetch(0), automatically_recover: false, logger: Logger.new(IO::NULL))
  connection.start
  channel = connection.create_channel
  [connection, channel, channel.queue("", exclusive: true)]
end

situations = {
  "publishing" => lambda do
    connection, _channel, queue = connect
    FULL.times { queue.publish(BODY) }
    -> { connection.close }
  end,
  "consuming" => lambda do
    connection, channel, queue = connect
    FULL.times { queue.publish(BODY) }
    enough = Queue.new
    seen = 0
    queue.subscribe(manual_ack: true) do |delivery, _properties, _body|
      seen += 1
      channel.ack(delivery.delivery_tag) if seen <= FULL / 10 && seen.odd?
      enough << true if seen == FULL / 10
    end
    Timeout.timeout(PATIENCE) { enough.pop }
    -> { connection.close }
  end,
  "closing its channel too" => lambda do
    connection, channel, queue = connect
    FULL.times { queue.publish(BODY) }
    -> { channel.close; connection.close }
  end
}

slowest = 0
100.times do |turn|
  name, situation = situations.to_a[turn % situations.size]
  close = situation.call
  start = Process.clock_gettime(Process::CLOCK_MONOTONIC)
  begin
    Timeout.timeout(PATIENCE) { close.call }
  rescue StandardError => e
    abort "closing #{turn + 1}, while #{name}: #{e.inspect}"
  end
  slowest = [slowest, Process.clock_gettime(Process::CLOCK_MONOTONIC) - start].max
end
puts "100 closings while #{situations.keys.join(', ')}; the slowest took #{(slowest * 1000).round} ms"
