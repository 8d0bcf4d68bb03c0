# The job for Sidekiq. As a program, it enqueues one.
require "sidekiq"

class Report
  include Sidekiq::Worker

  def perform
    Sidekiq.redis { |redis| redis.sadd("done", ["sidekiq"]) }
  end
end

Report.perform_async if $PROGRAM_NAME == __FILE__
