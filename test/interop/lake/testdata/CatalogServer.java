package org.apache.iceberg.rest;

import com.sun.net.httpserver.HttpExchange;
import com.sun.net.httpserver.HttpServer;
import java.io.IOException;
import java.net.InetSocketAddress;
import java.util.Map;
import java.util.concurrent.atomic.AtomicReference;
import org.apache.hadoop.conf.Configuration;
import org.apache.iceberg.jdbc.JdbcCatalog;
import org.apache.iceberg.rest.responses.ErrorResponse;

/**
 * Serves Iceberg's REST catalog until its input ends. The argument is a directory for the database. It prints its URL.
 *
 * <p>It replaces RESTCatalogServlet, which needs a servlet container. The routes are visible only in this package.
 */
public class CatalogServer {
  public static void main(String[] args) throws Exception {
    var catalog = new JdbcCatalog();
    catalog.setConf(new Configuration(false));
    catalog.initialize("lake", Map.of("uri", "jdbc:sqlite:" + args[0] + "/catalog.db", "warehouse", args[0]));
    var adapter = new RESTCatalogAdapter(catalog);
    var server = HttpServer.create(new InetSocketAddress("127.0.0.1", 0), 0);
    server.createContext("/", exchange -> serve(adapter, exchange));
    server.start();
    System.out.println("http://127.0.0.1:" + server.getAddress().getPort());
    System.in.readAllBytes();
    System.exit(0);
  }

  private static void serve(RESTCatalogAdapter adapter, HttpExchange exchange) throws IOException {
    var json = RESTObjectMapper.mapper();
    var failure = new AtomicReference<ErrorResponse>();
    Object response = null;
    try {
      var method = HTTPRequest.HTTPMethod.valueOf(exchange.getRequestMethod());
      var path = exchange.getRequestURI().getRawPath().substring(1);
      var route = Route.from(method, path).first();
      var body = route.requestClass() == null ? null : json.readValue(exchange.getRequestBody(), route.requestClass());
      var request = adapter.buildRequest(method, path, Map.of(), Map.of(), body);
      response = adapter.execute(request, route.responseClass(), failure::set, headers -> {});
    } catch (IOException | RuntimeException e) {
      failure.compareAndSet(null, ErrorResponse.builder().responseCode(400).withMessage(e.toString()).build());
    }
    int status = response == null ? 204 : 200;
    if (failure.get() != null) {
      status = failure.get().code();
      response = failure.get();
    }
    try (exchange) {
      var hasBody = response != null && !exchange.getRequestMethod().equals("HEAD");
      exchange.getResponseHeaders().set("Content-Type", "application/json");
      exchange.sendResponseHeaders(status, hasBody ? 0 : -1);
      if (hasBody) {
        json.writeValue(exchange.getResponseBody(), response);
      }
    }
  }
}
