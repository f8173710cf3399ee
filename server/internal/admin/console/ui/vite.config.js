import { defineConfig } from 'vite';

export default defineConfig({
  base: './', // a proxy may serve the page below another path
  build: {
    outDir: '../dist',
    emptyOutDir: true,
    target: ['chrome123', 'firefox121', 'safari17.5'], // the first with light-dark() in CSS
    modulePreload: { polyfill: false },
  },
  server: { proxy: { '/api': process.env.MILLRACE_API ?? 'http://127.0.0.1:15672' } },
});
