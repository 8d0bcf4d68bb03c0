# The jobs of two Sidekiq workers. As a program, it enqueues some and checks their results.
require "sidekiq"
require "sidekiq/api"

Redis.silence_deprecations = true
Sidekiq.options[:poll_interval_average] = 0.2

class Job
  include Sidekiq::Worker
  sidekiq_retry_in { 1 }

  def perform(name)
    runs = Sidekiq.redis { |redis| redis.hincrby("runs", name, 1) }
    raise "failed" if name == "broken" || (name == "flaky" && runs == 1)
  end
end

def await(expected)
  deadline = Time.now + 40
  until (actual = yield) == expected
    abort "got #{actual}, not #{expected}" if Time.now > deadline
    sleep 0.1
  end
end

if $PROGRAM_NAME == __FILE__
  await(2) { Sidekiq::ProcessSet.new.size }
  bulk = (1..200).map(&:to_s)
  Sidekiq::Client.push_bulk("class" => Job, "args" => bulk.zip)
  Job.set(queue: "urgent").perform_async("urgent")
  Job.perform_in(1, "scheduled")
  Job.perform_async("flaky")
  Job.set(retry: 0).perform_async("broken")
  await((bulk + %w[urgent scheduled flaky flaky broken]).tally) do
    Sidekiq.redis { |redis| redis.hgetall("runs") }.transform_values(&:to_i)
  end
  await([205, 2, 1, 0]) do
    stats = Sidekiq::Stats.new
    [stats.processed, stats.failed, stats.dead_size, stats.enqueued]
  end
end
