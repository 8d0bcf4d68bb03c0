// Uses spymemcached. The arguments are an address, and perhaps a user and a token. Its default is
// the text protocol, and a login needs the binary one.

import net.spy.memcached.AddrUtil;
import net.spy.memcached.CASResponse;
import net.spy.memcached.ConnectionFactoryBuilder;
import net.spy.memcached.ConnectionFactoryBuilder.Protocol;
import net.spy.memcached.MemcachedClient;
import net.spy.memcached.auth.AuthDescriptor;
import net.spy.memcached.auth.PlainCallbackHandler;

void main(String[] arguments) throws Exception {
    var addresses = AddrUtil.getAddresses(arguments[0]);
    var binary = new ConnectionFactoryBuilder().setProtocol(Protocol.BINARY);
    if (arguments.length > 1) {
        // `AuthDescriptor.typical` uses CRAM-MD5, whatever the server offers.
        var credentials = new PlainCallbackHandler(arguments[1], arguments[2]);
        binary.setAuthDescriptor(new AuthDescriptor(new String[] {"PLAIN"}, credentials));
    } else {
        use(new MemcachedClient(addresses));
    }
    use(new MemcachedClient(binary.build(), addresses));
}

void use(MemcachedClient cache) throws Exception {
    try {
        check(true, cache.set("log", 60, "b").get());
        check(false, cache.add("log", 0, "x").get());
        check(true, cache.append("log", "c").get());
        check(true, cache.touch("log", 120).get());
        long cas = cache.gets("log").getCas();
        check(CASResponse.OK, cache.cas("log", cas, "first"));
        check(CASResponse.EXISTS, cache.cas("log", cas, "second"));
        check(Map.of("log", "first"), cache.getBulk("log", "missing"));
        cache.delete("count").get();
        check(5L, cache.incr("count", 1, 5));
        check(3L, cache.decr("count", 2));
        // The client turns consecutive writes into quiet ones.
        for (int number = 0; number < 50; number++) {
            cache.set("key" + number, 0, number);
        }
        check(49, cache.get("key49"));
        check(true, cache.getStats().values().iterator().next().containsKey("curr_items"));
        check(true, cache.flush().get());
        check(null, cache.get("log"));
    } finally {
        cache.shutdown();
    }
}

void check(Object expected, Object found) {
    if (!Objects.equals(expected, found)) {
        throw new AssertionError("expected " + expected + ", found " + found);
    }
}
