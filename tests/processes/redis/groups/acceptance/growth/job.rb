# The job for Sidekiq. As a program, it enqueues numbered jobs until the key `stop` exists.
require "sidekiq"

Redis.silence_deprecations = true if defined?(Redis) && Redis.respond_to?(:silence_deprecations=)

class Report
  include Sidekiq::Worker

  def perform(number)
    Sidekiq.redis { |redis| redis.sadd("done:sidekiq", [number]) }
  end
end

if $PROGRAM_NAME == __FILE__
  count = 0
  begin
    until Sidekiq.redis { |redis| redis.get("stop") }
      Report.perform_async(count)
      count += 1
      sleep 0.05
    end
  rescue StandardError => error
    warn error.message
    sleep 0.05
    retry
  end
  puts "added #{count}"
end
