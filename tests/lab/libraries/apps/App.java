// Applications with Java libraries. The arguments are a scenario and its parameters; applications.py defines the output.
import java.nio.file.*;
import java.util.*;

public class App {
  interface Work {
    void run(int number) throws Exception;
  }

  static void repeat(String name, Work work) {
    new Thread(() -> {
      for (int number = 1; ; number++) {
        String result = "ok\t" + number + "\t";
        try {
          work.run(number);
        } catch (Exception error) {
          String state = error instanceof java.sql.SQLException sql ? sql.getSQLState() + " " : "";
          result = "error\t" + number + "\t" + state + error.toString().split("\n")[0];
        }
        System.out.println(String.format(Locale.ROOT, "%.3f\t%s\t%s", System.currentTimeMillis() / 1e3, name, result));
        java.util.concurrent.locks.LockSupport.parkNanos(200_000_000);
      }
    }).start();
  }

  static void execute(javax.sql.DataSource pool, String statement) throws Exception {
    try (var connection = pool.getConnection()) {
      connection.createStatement().execute(statement);
    }
  }

  public static void main(String[] arguments) throws Exception {
    if (!Files.readAllLines(Path.of("/proc/sys/kernel/hostname")).get(0).equals("client")) {
      throw new IllegalStateException("this program runs only on the lab's client");
    }
    if (arguments[0].equals("postgres")) {
      // SNIPPET
      repeat("JDBC", number -> execute(pool, "INSERT INTO app VALUES ('JDBC', " + number + ")"));
      repeat("JDBC: a long query", number -> execute(pool, "SELECT pg_sleep(1)"));
      return;
    }
    var sentinels = new LinkedHashSet<String>();
    for (String host : arguments[1].split(",")) {
      sentinels.add(host + ":26379");
    }
    var pool = new redis.clients.jedis.JedisSentinelPool(arguments[2], sentinels, System.getenv("REDIS_PASSWORD"));
    repeat("Jedis with Sentinel", number -> {
      try (var connection = pool.getResource()) {
        connection.sadd("Jedis with Sentinel", "" + number);
      }
    });
    var login = System.getenv("REDIS_PASSWORD") == null ? "" : System.getenv("REDIS_PASSWORD") + "@";
    var uri = "redis-sentinel://" + login + String.join(",", sentinels) + "?timeout=3s&sentinelMasterId=" + arguments[2];
    var lettuce = io.lettuce.core.RedisClient.create(uri);
    repeat("Lettuce with Sentinel", number -> {
      try (var connection = lettuce.connect()) { // it asks the Sentinels each time, like an application that starts
        connection.sync().sadd("Lettuce with Sentinel", "" + number);
      }
    });
  }
}
