import com.zaxxer.hikari.HikariDataSource;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.concurrent.Executor;
import java.util.concurrent.Executors;

/** HikariCP for test/e2e/apps; see pools.go. Each argument is a JDBC URL. */
public class Pools {
    public static void main(String[] urls) throws Exception {
        HikariDataSource[] pools = new HikariDataSource[urls.length];
        for (int i = 0; i < urls.length; i++) {
            pools[i] = new HikariDataSource();
            pools[i].setJdbcUrl(urls[i]);
            pools[i].setUsername(System.getenv("PGUSER"));
            pools[i].setPassword(System.getenv("PGPASSWORD"));
            pools[i].setMaximumPoolSize(2);
            pools[i].setAutoCommit(false);
        }
        Executor threads = Executors.newCachedThreadPool();
        new BufferedReader(new InputStreamReader(System.in)).lines().forEach(line -> threads.execute(() -> {
            String[] request = line.split(" ", 3);
            System.out.println(request[0] + " " + commit(pools[Integer.parseInt(request[1])], request[2]));
        }));
    }

    static String commit(HikariDataSource pool, String sql) {
        try (Connection connection = pool.getConnection(); Statement statement = connection.createStatement()) {
            statement.execute(sql);
            connection.commit();
            return "ok";
        } catch (SQLException | RuntimeException e) {
            return e.toString().replace('\n', ' ');
        }
    }
}
